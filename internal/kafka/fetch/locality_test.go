package fetch

import "testing"

func TestLocality(t *testing.T) {
	for _, c := range []struct{ client, node, want string }{
		{"zone-a", "zone-a", "same"},
		{"zone-b", "zone-a", "other"},
		{"", "zone-a", "unknown"},
		{"zone-a", "", "unknown"},
		{"", "", "unknown"},
	} {
		if got := localityLabels[localityOf(c.client, c.node)]; got != c.want {
			t.Errorf("a client in %q and a node in %q: %s, want %s", c.client, c.node, got, c.want)
		}
	}
}
