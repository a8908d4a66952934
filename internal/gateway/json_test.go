package gateway

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/notation"
)

// parsed reads a body in one of Confluent's formats, or as input=json if the format is empty. It returns the keys and
// values, or the error.
func parsed(t *testing.T, format, body string) string {
	in := input{x: admitted(t, smallGateway(t), "ann", "POST")}
	text := []byte(body)

	var err error
	if format == "" {
		err = in.readJSON(text, notation.Message{})
	} else {
		form, _ := formatOf("application/vnd.kafka." + format + ".v2+json")
		err = in.readConfluent(text, form, anyPartition, nil)
	}
	if err != nil {
		return err.Error()
	}

	var all []string
	for _, r := range in.records {
		all = append(all, fmt.Sprintf("%s=%s", r.Key, r.Value))
	}
	return strings.Join(all, " ")
}

func TestBodiesAreReadLeniently(t *testing.T) {
	for _, c := range []struct{ format, body, want string }{
		{"", `{"KEY":"a","Value":"b"} {"value":"c","value":"\ud800"}`, "a=b =\ufffd"},
		{"json", `{"records":[{"key":1e999,"VALUE":{"a":1, "a":9007199254740993}}]}`, `1e999={"a":1,"a":9007199254740993}`},
		{"json", "{\"records\":[{\"value\":\"\xff\"}],\"records\":[{\"value\":2}]}", "=\"\xff\" =2"},
		{"binary", `{"records":[{"key":"YW\nI=","value":[99]}]}`, "ab=c"},
	} {
		if got := parsed(t, c.format, c.body); got != c.want {
			t.Errorf("%s gives %q, want %q", c.body, got, c.want)
		}
	}
}

func TestErrorsSayWhereABodyIsWrong(t *testing.T) {
	for _, c := range []struct{ format, body, want string }{
		{"", `{"key":1}`, "record 1: key can't be a JSON number in this format"},
		{"", `{"value":"a"} []`, "record 2: it can't be a JSON array in this format"},
		{"", `{"partition":1.5}`, "record 1: partition can't be a JSON number 1.5 in this format"},
		{"", `{"partition":4294967296}`, "record 1: partition can't be a JSON number 4294967296 in this format"},
		{"", `{"partition":"1"}`, "record 1: partition can't be a JSON string in this format"},
		{"", `{"value":{}}`, "record 1: the value is not a string or null"},
		{"", `{"timestamp":"x"}`, `record 1: timestamp "x" is neither`},
		{"", `{"value_base64":"?"}`, "record 1: value_base64 must be base64"},
		{"", `{"headers":{}}`, "record 1: headers can't be a JSON object in this format"},
		{"", `{"headers":[{},{"name":true}]}`, "record 1: headers.1.name can't be a JSON bool in this format"},
		{"", `{"headers":[{"key":"a"}]}`, `record 1: unknown field "key"`},
		{"", `{"value":"a"},{}`, "record 2: invalid character ','"},
		{"", `{"value":"a"} {"value"`, "record 2: unexpected EOF"},
		{"", `{"value":"a"}  }`, "unexpected data after the JSON body, at byte 15"},
		{"binary", `{"records":[{},{"value":"?"}]}`, "record 2: value must be base64"},
		{"binary", `{"records":[{},1]}`, "record 2: it can't be a JSON number in this format"},
		{"json", `{"records":[{"headers":[{"value":"?"}]}]}`, "record 1: headers.0.value must be base64"},
		{"json", `{"records":[{} {}]}`, "record 2: invalid character '{'"},
		{"json", `{"records":[{}`, "the body must be JSON of the form"},
		{"json", `{"records":[{}]}  x`, "unexpected data after the JSON body, at byte 18"},
	} {
		if got := parsed(t, c.format, c.body); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s gives %q, want %q", c.body, got, c.want)
		}
	}
}
