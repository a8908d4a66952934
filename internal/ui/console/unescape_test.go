package console

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestOnlyVisibleCharactersOfJSONLoseTheirEscapes(t *testing.T) {
	for _, c := range []struct {
		value string
		cut   bool
		want  string // empty if it is the value
	}{
		{value: `{"n\u00e4me":"M\u00FCller"}`, want: `{"näme":"Müller"}`},
		{value: `"\u6771\ud83d\ude00\u003c"`, want: `"東😀<"`},
		{value: `["\\\u00fc"]`, want: `["\\ü"]`},
		{value: `["M\u00fcller\u00`, cut: true, want: `["Müller\u00`},
		{value: `["\\u00fc\n"]`},
		{value: `["\u0022\u005c\u0000\u000a\u202e\u2028\u00a0"]`},
		{value: `["\ud83d \ude00"]`},
		{value: `C:\u00fc`},
		{value: `C:\u00fc`, cut: true},
	} {
		if c.want == "" {
			c.want = c.value
		}
		if got := string(unescapeUnicode([]byte(c.value), c.cut)); got != c.want {
			t.Errorf("%s is shown as %s, want %s", c.value, got, c.want)
		}
	}
}

func TestPeopleSeeLettersAndProgramsWhatWasWritten(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	const value = `{"name": "M\u00fcller \u003cimg"}`
	s.write(&kgo.Record{Topic: "t", Key: []byte(`"K\u00f6ln"`), Value: []byte(value),
		Headers: []kgo.RecordHeader{{Key: "h", Value: []byte(`["\u00e9t\u00e9"]`)}}})
	for _, path := range []string{"/topic?name=t", "/record?name=t&partition=0&offset=0"} {
		s.shows(path, "Müller <img", "Köln", "été")
		if body := s.page(path); strings.Contains(body, `\u00`) || strings.Contains(body, "ller <img") {
			t.Errorf("%s has an escape, or a tag of the value:\n%s", path, body)
		}
	}
	if got := s.page("/record/value?name=t&partition=0&offset=0"); got != value {
		t.Errorf("the download is %s", got)
	}
}
