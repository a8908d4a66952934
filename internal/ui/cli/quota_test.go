package cli

import (
	"strings"
	"testing"
)

func TestQuotasFromTheCommandLine(t *testing.T) {
	beside(t)
	single(t)
	must(t, "", "quota", "set", "user:ann,client:*", "produce=10MiB", "consumer_byte_rate=2000")
	must(t, "", "quota", "set", "client:*", "requests=50%")
	must(t, "", "quota", "set", "ip:10.0.0.1", "connections=5")
	must(t, "", "quota", "set", "user:ann,client:*", "fetch=none")
	out := must(t, "", "quota", "list")
	for _, want := range []string{"user:ann,client:*  produce=10MiB\n", "requests=50\n", "connections=5\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("%q is missing in\n%s", want, out)
		}
	}
	if out := must(t, "", "quota", "list", "-o", "json"); !strings.Contains(strings.Join(strings.Fields(out), ""), `{"client-id":null}`) {
		t.Errorf("%s", out)
	}
	for want, args := range map[string][]string{
		"is not a quota entity":          {"quota", "set", "ann", "produce=1"},
		"NAME is one of produce, fetch":  {"quota", "set", "user:ann", "speed=1"},
		"is not a number of bytes":       {"quota", "set", "user:ann", "produce=fast"},
		"must be above 0":                {"quota", "set", "user:ann", "produce=0"},
		"is not for this kind of entity": {"quota", "set", "user:ann", "connections=1"},
	} {
		if code, _, errs := chronik(t, "", args...); code == 0 || !strings.Contains(errs, want) {
			t.Errorf("%s: code %d, %s", args, code, errs)
		}
	}
}
