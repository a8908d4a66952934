package config

import (
	"maps"
	"testing"
)

// The expected values are those of java.util.Properties.
func TestPropertiesAreReadAsJavaReadsThem(t *testing.T) {
	for text, want := range map[string]map[string]string{
		"a=x \\\r\n  y\r\nb=1\r\n": {"a": "x y", "b": "1"},
		"a=x\\":                    {"a": "x"},
		"a\\\n  b=1\n":             {"ab": "1"},
		"=====\na=1\n":             {"": "====", "a": "1"},
		"a=1\n\\\nb=2\n":           {"a": "1", "b": "2"},
		`a=\ud83d\ude00`:           {"a": "😀"},
		`a=ü\u00fc\t\q😀`:           {"a": "üü\tq😀"},
	} {
		got, _, err := parseProperties(text)
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("%q: %q, %v, want %q", text, got, err, want)
		}
	}
}
