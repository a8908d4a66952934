package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestTheFlagsOfARestoreMustFitTogether(t *testing.T) {
	for settings, want := range map[Remote]string{
		{URL: "file:a"}: "", {URL: "file:a", Restore: "x", TakeOver: true}: "", {URL: "file:a", Restore: "x", RestoreFrom: "file:b"}: "",
		{Restore: "x"}:                                       "needs a bucket",
		{URL: "file:a", Restore: "x"}:                        "needs either",
		{URL: "file:a", RestoreFrom: "file:b"}:               "needs --restore",
		{URL: "file:a", Restore: "x", RestoreFrom: "file:a"}: "another prefix",
	} {
		n := Default()
		n.Remote = settings
		n.Fit(Machine{Memory: MinMemory + 16<<20})
		if err := n.Validate(); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%+v: %v, want %q", settings, err, want)
		}
	}
}

func TestOnlyABucketAllowsTieredTopics(t *testing.T) {
	n := Default()
	n.Kafka = map[string]string{RemoteSystem: "true"} // as in a file that was Kafka's
	for _, n.Remote.URL = range []string{"", "file:a"} {
		if err := CheckTiering(nil, map[string]string{RemoteEnable: "true"}, Layers{Static: n.Static()}); (err == nil) != (n.Remote.URL != "") {
			t.Errorf("with --remote-url=%s: %v", n.Remote.URL, err)
		}
	}
}
