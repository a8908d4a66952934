package session

import "testing"

func TestClosest(t *testing.T) {
	known := []string{"a", "orders", "payments-eu", "payments-us", "worker-1"}
	for name, want := range map[string]string{
		"ordres": "orders", "order": "orders", "ORDERS": "orders", "oxders": "orders", "payments_us": "payments-us",
		"payments-u": "payments-eu", "payment-us": "payments-us", "b": "", "offers": "", "worker-2": "", "": "",
	} {
		if got := closest(name, known); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
}
