package daemon

import "testing"

func TestThePrintedAddressLeadsToTheConsole(t *testing.T) {
	for admin, want := range map[string]string{
		"":               "",
		"127.0.0.1:9644": "http://localhost:9644",
		"[::]:9644":      "http://localhost:9644",
		"127.0.0.2:9644": "http://127.0.0.2:9644",
	} {
		if got := consoleURL(admin); got != want {
			t.Errorf("%q: got %q, want %q", admin, got, want)
		}
	}
}
