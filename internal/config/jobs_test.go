package config

import (
	"fmt"
	"testing"
)

func TestKeptTopicsNeedALongestTime(t *testing.T) {
	for value, want := range map[string]string{
		"": "map[] true", "a:1d, b.c: 2h": "map[a:24h0m0s b.c:2h0m0s] true",
		"a": "map[] false", "30d": "map[] false", "a:5": "map[] false", "a:-1h": "map[] false", "*:1d": "map[] false", "a:1d,a:2d": "map[] false",
	} {
		if got := fmt.Sprint(ParseKept(value)); got != want {
			t.Errorf("%q: %s, want %s", value, got, want)
		}
	}
	if got := KeptOnly("a:1d, b:2d,c:3d", func(topic string) bool { return topic != "b" }); got != "a:1d,c:3d" {
		t.Errorf("without b: %s", got)
	}
}
