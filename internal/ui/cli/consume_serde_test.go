package cli

import (
	"net/http"
	"net/http/httptest"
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

func TestAConsumerThatNeedsASchemaStopsWhileTheRegistryFails(t *testing.T) {
	beside(t)
	single(t)
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusInternalServerError)
	}))
	defer registry.Close()
	printsWords(t, 0, "", "", "topic create t -p 1")
	printsWords(t, 0, "", `{"value":"plain"}`+"\n"+`{"value_base64":"AAAAAAEO"}`, "produce t --input json")

	consume := "consume t --registry " + registry.URL + " "
	for _, flags := range []string{"-e", "-e --decode -o json", "-e --where 7 -o json", "-n 1 --where 7 -g g",
		"-n 2 --share w --ack accept", "-n 2 --share x --exec true"} {
		printsWords(t, 1, "t-0@1: the schema of the value can't be read", "", consume+flags)
	}
	printsWords(t, 0, "plain", "", consume+"-e --where plain --decode=false")
	printsWords(t, 0, "offset 1", "", "consume t -g g -n 1 -f", "offset %o")
}
