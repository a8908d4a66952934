package config

import (
	"errors"
	"strings"
	"testing"
)

func TestRulesOfEqualsSignsInCommentsAreNoKeys(t *testing.T) {
	rules := strings.Repeat("# "+strings.Repeat("=", 78)+"\n", 100)
	for _, path := range []string{"server.properties", "chronik.toml"} {
		if _, err := parseConfig(path, []byte(rules)); err != nil {
			t.Errorf("%s: %v", path, err)
		}

		keys := strings.Repeat("a=1\n", maxFileKeys+1)
		if _, err := parseConfig(path, []byte(keys)); !errors.Is(err, errFileTooLarge) {
			t.Errorf("%s with too many keys: %v", path, err)
		}
	}
}
