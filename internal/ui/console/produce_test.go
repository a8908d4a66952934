package console

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/partitioner"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// newest returns the record that was last written to a topic.
func (s *site) newest(topic string) *kgo.Record {
	s.t.Helper()
	found, err := s.Newest(s.t.Context(), client.Newest{Topic: topic, Most: 1, Within: bound, Bytes: searchBytes})
	s.must(err)
	return found.Records[0].Record
}

func TestAWrittenRecordGoesWhereItsKeyIs(t *testing.T) {
	const partitions = 7
	s := serve(t)
	for _, p := range partitioner.All() {
		topic := p.String()
		home := func(key string) int32 { return int32(p.Partition([]byte(key), partitions)) }
		s.topic(topic, partitions)
		for _, key := range []string{"ann", "bob", "cy", "dee", "eve"} {
			s.write(&kgo.Record{Topic: topic, Partition: home(key), Key: []byte(key), Value: []byte("v")})
		}

		// A custom partitioner has placed one key, and an earlier tombstone has missed it.
		custom := (home("odd") + 1) % partitions
		s.write(&kgo.Record{Topic: topic, Partition: custom, Key: []byte("odd"), Value: []byte("v")})
		s.write(&kgo.Record{Topic: topic, Partition: home("odd"), Key: []byte("odd")})

		for key, want := range map[string]int32{"ann": home("ann"), "odd": custom, "unseen": home("unseen")} {
			before, err := s.Lookup(t.Context(), topic, "end", []int32{want})
			s.must(err)
			s.post("/topic/write?name="+topic, url.Values{"key": {key}, "null": {"1"}}, http.StatusOK, topic)
			got, err := s.Record(t.Context(), topic, want, before.All[0].At)
			if err != nil || string(got.Key) != key {
				t.Errorf("%s: the tombstone of %s is not in partition %d: %v", topic, key, want, err)
			}
		}
	}
}

func TestAKeyIsHashedForAUserWhoMayNotRead(t *testing.T) {
	s := serve(t, enforced)
	s.topic("t", 7)
	s.logIn("ann")
	s.permit(auth.Allow, auth.Write, auth.Topic, "t", "*")
	s.ask("POST", "/topic/write?name=t", url.Values{"key": {"ann"}, "value": {"v"}})
	if got := s.newest("t").Partition; int(got) != partitioner.Murmur2.Partition([]byte("ann"), 7) {
		t.Errorf("the record is in partition %d", got)
	}
}

func TestADeadLetterReturnsToItsSourcePartition(t *testing.T) {
	s := serve(t)
	s.topic("dlq", 1)
	s.topic("t", 7)
	const keyHome = 1
	s.write(&kgo.Record{Topic: "t", Partition: keyHome, Key: []byte("k"), Value: []byte("v")})
	for _, c := range []struct {
		prefix, topic, partition string
		want                     int
	}{
		{"", "", "", keyHome},
		{"__dlq.errors.", "another", "2", keyHome},
		{"__dlq.errors.", "t", "7", keyHome},
		{"__dlq.errors.", "t", "2", 2},
		{"__connect.errors.", "t", "3", 3},
		{"__streams.errors.", "t", "4", 4},
		{"kafka_dlt-original-", "t", "\x00\x00\x00\x05", 5},
	} {
		letter := &kgo.Record{Topic: "dlq", Key: []byte("k"), Value: []byte("v"), Headers: []kgo.RecordHeader{
			{Key: c.prefix + "topic", Value: []byte(c.topic)}, {Key: c.prefix + "partition", Value: []byte(c.partition)},
		}}
		s.write(letter)
		form := s.confirmation(againPath, fmt.Sprint("name=dlq&partition=0&offset=", letter.Offset), "to", "t")
		s.post(againPath, form, http.StatusOK, fmt.Sprintf(">t, partition %d,", c.want))
	}
}

func TestWriteEncodesWithTheChosenSchema(t *testing.T) {
	s := serve(t)
	s.topic(client.SchemasTopic, 1)
	stored := catalog.Put(&catalog.Version{Subject: "people", Version: 1, ID: 9, Text: personSchema})
	s.write(&kgo.Record{Topic: client.SchemasTopic, Key: stored.Key, Value: stored.Value})

	const ann = `{"id":4711,"name":"ann"}`
	bare := string(annAvro)
	framed := "\x00\x00\x00\x00\x09" + bare
	for i, c := range []struct{ schema, before, typed, want, refusal string }{
		{schema: "people", typed: ann, want: framed},
		{schema: "people", before: framed, typed: ann, want: framed},
		{schema: "people", before: ann, typed: ann, want: framed},
		{schema: "people", before: bare, typed: ann, want: bare},
		{schema: personSchema, typed: ann, want: bare},
		{schema: personSchema, before: bare, typed: ann, want: bare},
		{schema: personSchema, before: framed, typed: ann, refusal: "a pasted schema has no id"},
		{schema: personSchema, typed: `{"id":1}`, refusal: "name: the field is missing"},
	} {
		topic := fmt.Sprint("t", i)
		s.topic(topic, 1)
		if c.before != "" {
			s.write(&kgo.Record{Topic: topic, Value: []byte(c.before)})
		}

		packed, err := given{Text: c.schema}.pack()
		s.must(err)
		path := "/topic/write?name=" + topic + "&schema=" + packed
		form := url.Values{"value": {c.typed}, "encode": {"1"}}
		if c.refusal != "" {
			s.post(path, form, http.StatusBadRequest, c.refusal)
			continue
		}
		s.post(path, form, http.StatusOK, "4711")
		if got := s.newest(topic).Value; string(got) != c.want {
			t.Errorf("row %d: stored %q", i, got)
		}
	}
}
