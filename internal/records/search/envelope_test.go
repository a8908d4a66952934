package search

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	changeEvent = `{"before":{"n":1},"after":{"n":2},"source":{"table":"t"},"op":"u"}`
	withSchema  = `{"schema":{"type":"struct"},"payload":` + changeEvent + `}`
	cloudChange = `{"specversion":"1.0","id":"e1","type":"DataChangeEvent","iodebeziumop":"d","data":`
	cloudEvent  = `{"specversion":"1.0","id":"e1","type":"paid","data":{"id":7,"first name":"Ann"}}`
)

func TestEnvelopesAreRemoved(t *testing.T) {
	for value, want := range map[string]string{
		changeEvent: `update {"n":2}`, withSchema: `update {"n":2}`, cloudEvent: `paid {"id":7,"first name":"Ann"}`,
		`{"before":{"n":1},"after":null,"source":{},"op":"d"}`:  `delete {"n":1}`,
		`{"after":"{\"_id\":1}","source":{},"op":"c"}`:          `create {"_id":1}`,
		`{ "payload": "hello", "schema": null }`:                ` hello`,
		`{"specversion":"1.0","type":"a","data_base64":"aGk="}`: `a hi`,
		`{"specversion":"1.0","type":"a","id":"e1"}`:            `a e1`,

		cloudChange + `{"before":{"n":1},"after":null}}`:            `delete {"n":1}`,
		cloudChange + `{"schema":{},"payload":{"before":{"n":1}}}}`: `delete {"n":1}`,
		`{"specversion":"1.0","type":"a","data":{"after":1}}`:       `a {"after":1}`,
		`{"source":{"table":"t"},"op":"t"}`:                         `truncate {"table":"t"}`,
	} {
		if u := Unwrap([]byte(value)); u.Event+" "+string(u.Data) != want {
			t.Errorf("%s: %q, want %s", value, u, want)
		}
		for end := range value { // Lists have truncated records.
			FieldNames(&kgo.Record{Key: []byte(value[:end]), Value: []byte(value[:end])})
		}
	}
	for _, value := range []string{``, `text`, `{"schema":1,"payload":2,"id":3}`, `{"type":"a","data":1}`, `{"op":"c","after":1,"source":"web"}`} {
		if u := Unwrap([]byte(value)); u.Event != "" || string(u.Data) != value || string(u.Payload) != value {
			t.Errorf("%s is taken for an envelope: %q", value, u)
		}
	}
}

func TestPathsMayLeaveOutEnvelopes(t *testing.T) {
	r := &kgo.Record{Key: []byte(`{"schema":{},"payload":{"id":7}}`), Value: []byte(withSchema)}
	for query, want := range map[string]bool{
		"payload.after.n = 2": true, "after.n = 2": true, "n = 2": true, "value.n = 2": true, "before.n = 1": true, "op = u": true,
		"key.id = 7": true, "n = 1": false, "id = 7": false,
	} {
		if Parse(query).Match(r) != want {
			t.Errorf("%s: want %v", query, want)
		}
	}
}

func TestASearchSaysThatAnEnvelopeHidesAField(t *testing.T) {
	s := Parse("id = 7")
	if s.Match(&kgo.Record{Value: []byte(cloudEvent)}) || !strings.Contains(strings.Join(s.Doubts(), " "), "data.id") {
		t.Error(s.Doubts())
	}
}

func TestFieldsOfTheDataAreListedFirst(t *testing.T) {
	for value, want := range map[string]string{
		withSchema: "n before.n source.table op", cloudEvent: `data.id ["first name"] specversion id type`, `{"key":1,"a\"":2}`: "value.key",
	} {
		r := &kgo.Record{Key: []byte(`{"k":1}`), Value: []byte(value), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("1")}}}
		if got := strings.Join(FieldNames(r), " "); got != want+" key.k header.h" {
			t.Errorf("%s: %s", value, got)
		}
	}
}

func TestAMissingFieldOfAnEnvelopeIsNotTakenFromItsData(t *testing.T) {
	for query, value := range map[string]string{
		"subject = test":     `{"specversion":"1.0","id":"e1","type":"mail","data":{"subject":"test"}}`,
		"transaction.id = 7": `{"after":{"transaction":{"id":7}},"source":{},"op":"c","transaction":null}`,
	} {
		r := &kgo.Record{Value: []byte(value)}
		if Parse(query).Match(r) || !Parse("not "+query).Match(r) {
			t.Errorf("%s matches %s", query, value)
		}
		field, _, _ := strings.Cut(query, " ")
		if names := FieldNames(r); !strings.HasSuffix(names[0], "."+field) {
			t.Errorf("%s: the fields are %q", value, names)
		}
	}
}
