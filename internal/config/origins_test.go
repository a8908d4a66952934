package config

import (
	"slices"
	"testing"
)

func TestOriginsAreSpeltAsBrowsersSendThem(t *testing.T) {
	n := &Node{HTTPOrigins: "https://a.example:443/, http://localhost:8080,,capacitor://localhost"}
	want := []string{"https://a.example", "http://localhost:8080", "capacitor://localhost"}
	if got := n.CORSOrigins(); !slices.Equal(got, want) || checkOrigins(n) != "" {
		t.Errorf("%q: %s", got, checkOrigins(n))
	}
	for _, bad := range []string{"*", "null", "a.example", "localhost:3000", "https://*.example", "https://a.example/app", "https://u@a.example"} {
		if checkOrigins(&Node{HTTPOrigins: bad}) == "" {
			t.Errorf("%s is accepted", bad)
		}
	}
}
