package main

import (
	"strings"
	"testing"
)

func TestUnknownFieldsAreErrors(t *testing.T) {
	const good = "# a comment\n---\napiVersion: v1\nkind: Service\nspec:\n  clusterIP: None\n---\napiVersion: v1\nkind: ConfigMap\n"
	if n, err := check(strings.NewReader(good)); n != 2 || err != nil {
		t.Errorf("good manifests: %d, %v", n, err)
	}
	for text, want := range map[string]string{
		strings.Replace(good, "clusterIP", "clusterIp2", 1): "clusterIp2",
		strings.Replace(good, "ConfigMap", "Widget", 1):     "v1 Widget",
		"": "there are none",
	} {
		if _, err := check(strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not name %q", err, want)
		}
	}
}
