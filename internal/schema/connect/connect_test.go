package connect

import (
	"slices"
	"testing"
)

func TestEnvelope(t *testing.T) {
	const schemaText = `{"a":"}"}`
	for _, c := range []struct {
		text           string
		exact, lenient bool
	}{
		{`{"schema":{"a":"}"},"payload":1}`, true, true},
		{` { "payload" : 1 , "schema" : {"a":"}"} } `, true, true},
		{`{"schema":{"a":"}"},"payload":1,"more":2}`, false, false},
		{`{"schema":{"a":"}"},"payload":1}x`, false, true},
		{`{"schema":{"a":"}"},"payload":1`, false, true},
		{`{"\u0073chema":{"a":"}"},"payload":1}`, false, true},
		{`{"schema":{"a":"}"},"schema":{}}`, false, false},
		{`{"schema":{"a":"\`, false, false},
		{`["schema","payload"]`, false, false},
	} {
		for _, likely := range []string{"", `{}`, schemaText} {
			s, payload, ok := Envelope([]byte(c.text), []byte(likely))
			if ok != c.exact || ok && (string(s) != schemaText || string(payload) != "1") {
				t.Errorf("%s: got %s, %s, %v", c.text, s, payload, ok)
			}
		}

		s, payload := LenientEnvelope([]byte(c.text))
		if ok := payload != nil; ok != c.lenient || ok && (string(s) != schemaText || string(payload) != "1") {
			t.Errorf("%s: got %s and %s leniently", c.text, s, payload)
		}
	}
}

func TestOnlyALenientEnvelopeMayLackASchema(t *testing.T) {
	text := []byte(`{"schema":null,"payload":1}`)
	if _, _, ok := Envelope(text, nil); ok {
		t.Error("a null schema was accepted")
	}
	if _, payload := LenientEnvelope(text); string(payload) != "1" {
		t.Errorf("the payload is %q", payload)
	}
}

func TestPartsOfAContainer(t *testing.T) {
	for text, want := range map[string][]string{
		`[]`:                         nil,
		`{ }`:                        nil,
		`[ 1 , "]" , [2,[3]],null ]`: {`1`, `"]"`, `[2,[3]]`, `null`},
		`{"a\"" : {"b":"}"},"c":-1}`: {`"a\""{"b":"}"}`, `"c"-1`},
		`{"a":1,"b":"cut sh`:         {`"a"1`, `"b""cut sh`},
		`{"a":1,b:2}`:                {`"a"1`},
	} {
		var got []string
		for name, value := range Container(text).Parts {
			got = append(got, string(name)+string(value))
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
