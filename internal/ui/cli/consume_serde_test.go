package cli

import (
	"strings"
	"testing"
)

func TestConsumeDecodesAndSearchesBinaryNumbers(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "t")
	must(t, `{"key_base64":"AAASZw==","value_base64":"AAAAAAAAASw="}`+"\n"+`{"key_base64":"/////w==","value":null}`+"\n", "produce", "t", "--input", "json")
	for _, c := range []struct{ flags, out, says string }{
		{"--key-format int --value-format long --decode -Z -f %k=%s;", "4711=300;-1=NULL;", ""},
		{"--value-format long --where value>250", "300\n", ""},
		{"--key-format int --where key=-1 -f %o", "1", ""},
		{"--where key=4711", "", "try --key-format int"},
		{"--key-format long -f %K", "44", "keys that do not fit the format long"},
		{"--key-format number", "", "use string, long"},
	} {
		if _, out, errs := chronik(t, "", strings.Fields("consume t -e "+c.flags)...); out != c.out || !strings.Contains(errs, c.says) {
			t.Errorf("%s: %q\n%s", c.flags, out, errs)
		}
	}
}
