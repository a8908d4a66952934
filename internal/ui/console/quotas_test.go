package console

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
)

// Quotas are changed as the page has shown it, or not at all if they have changed since.
func TestQuotasChangeAsShownOrNotAtAll(t *testing.T) {
	s := serve(t)
	set := func(who url.Values, limits url.Values, want int) {
		t.Helper()
		form := s.fields(s.page("/quota?"+who.Encode()), "/quota/change")
		for name, v := range limits {
			if form[name] == nil && form.Get("who") == "" {
				t.Errorf("there is no field %s", name)
			}
			form[name] = v
		}
		body := s.page("/quota/change?" + form.Encode())
		change := s.fields(body, "/quota/change")
		for _, want := range []int{want, http.StatusConflict} { // the second click comes too late
			if status, body := s.ask("POST", "/quota/change", change); status != want {
				t.Errorf("%v %v: %d instead of %d\n%s", who, limits, status, want, body)
			}
		}
	}
	set(url.Values{"user": {"ann"}}, url.Values{"produce": {"10MiB"}, "requests": {"50%"}}, 200)
	set(url.Values{"client-id": {"*"}}, url.Values{"fetch": {"500kB"}}, 200)
	set(url.Values{"ip": {"10.0.0.7"}}, url.Values{"connections": {"5"}}, 200)
	set(url.Values{"user": {"ann"}}, url.Values{"produce": {""}}, 200)
	all, err := s.Quotas(t.Context(), nil)
	s.must(err)
	got := map[string]map[string]float64{}
	for _, q := range all {
		got[q.Who.String()] = q.Limits
	}
	if len(got) != 3 || len(got["user:ann"]) != 1 || got["user:ann"]["request_percentage"] != 50 ||
		got["client:*"]["consumer_byte_rate"] != 500_000 || got["ip:10.0.0.7"]["connection_creation_rate"] != 5 {
		t.Errorf("%v", got)
	}
	for _, bad := range []string{"/quota", "/quota?user=ann&ip=10.0.0.7", "/quota/change?user=ann&produce=fast", "/quota?who=x"} {
		if status, body := s.ask("GET", bad, nil); status != http.StatusBadRequest || !strings.Contains(body, "The request failed") {
			t.Errorf("%s: %d\n%s", bad, status, body)
		}
	}
}
