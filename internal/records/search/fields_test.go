package search

import "testing"

func TestAStringWithInvalidCharactersIsStillAField(t *testing.T) {
	for raw, want := range map[string]string{`"a\n\ud800"`: "a\n\ufffd", "\"\\t\xff\"": "\t\ufffd", `"a\x"`: "", `"a\n`: ""} {
		if got := decode([]byte(raw)); string(got.text) != want || (got.kind == absent) != (want == "") {
			t.Errorf("%s gives %+v", raw, got)
		}
	}
}
