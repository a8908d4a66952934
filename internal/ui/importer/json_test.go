package importer

import "testing"

// kcat prints null for a key or a value that it could not decode.
func TestWhatKcatCouldNotDecodeIsNoTombstone(t *testing.T) {
	for _, rest := range []string{`"key":"k","payload":null,"payload_error":"no schema"}`, `"key":null,"key_error":"no schema","payload":"v"}`} {
		if got, _, err := preview(t, `{"topic":"o","partition":0,"offset":0,`+rest, func(o *Options) { o.Format = JSON }); err == nil {
			t.Errorf("%s gives %s", rest, got)
		}
	}
}
