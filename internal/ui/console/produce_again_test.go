package console

import (
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

const againPath = "/record/produce"

func TestACopyHasTheOriginalsBytesExceptForEdits(t *testing.T) {
	s := serve(t)
	s.topic("t", 3)
	s.topic(client.SchemasTopic, 1)
	stored := catalog.Put(&catalog.Version{Subject: "other", Version: 1, ID: 9, Text: personSchema})
	s.write(&kgo.Record{Topic: client.SchemasTopic, Key: stored.Key, Value: stored.Value})
	for _, c := range []struct {
		original            kgo.Record
		format, edit, value string
	}{
		{original: kgo.Record{Key: []byte{0xff}, Value: []byte("a\r\nb"), Headers: []kgo.RecordHeader{{Key: "a=b"}, {Key: "c", Value: []byte{0}}}}},
		{original: kgo.Record{Key: []byte{}}},
		{original: kgo.Record{Value: []byte(strings.Repeat("x", 1_040_000))}},
		{original: kgo.Record{Value: []byte("old")}, edit: "a\r\nb", value: "a\nb"},
		{original: kgo.Record{Value: []byte{0, 1}}, format: "short", edit: "258", value: "\x01\x02"},
		{original: kgo.Record{Value: append([]byte{0, 0, 0, 0, 9}, annAvro...)}, edit: `{"id":1,"name":"b"}`, value: "\x00\x00\x00\x00\x09\x02\x02b"},
	} {
		want := &c.original
		want.Topic = "t"
		want.Partition = 2
		producer, err := kgo.NewClient(append(s.Client.Opts(), kgo.ProducerBatchMaxBytes(2<<20))...)
		s.must(err)
		s.must(producer.ProduceSync(t.Context(), want).FirstErr())
		producer.Close()
		form := s.confirmation(againPath, fmt.Sprintf("name=t&partition=2&offset=%d&value-format=%s", want.Offset, c.format))
		if c.edit != "" {
			form.Set("value", c.edit)
			want.Value = []byte(c.value)
		}
		s.post(againPath, form, http.StatusOK, fmt.Sprint("t, partition 2, offset ", want.Offset+1))
		got, err := s.Record(t.Context(), "t", 2, want.Offset+1)
		s.must(err)
		if !reflect.DeepEqual([][]byte{got.Key, got.Value}, [][]byte{want.Key, want.Value}) ||
			len(want.Headers) > 0 && !reflect.DeepEqual(got.Headers, want.Headers) {
			t.Errorf("the copy of offset %d has %q, %.40q, %v", want.Offset, got.Key, got.Value, got.Headers)
		}
	}
	for field, status := range map[string]int{"key": 400, "value": 400, "headers": 400, "to-partition": 400, "to": 404, "seen": 409} {
		s.post(againPath, s.confirmation(againPath, "name=t&partition=2&offset=0", field, "7"), status, "The request failed")
	}
}

func TestACopyNeedsReadOnTheOriginalAndWriteOnTheTarget(t *testing.T) {
	s := serve(t, enforced)
	s.topic("dlq", 1)
	s.topic("t", 1)
	s.write(&kgo.Record{Topic: "dlq"})
	form := s.confirmation(againPath, "name=dlq&partition=0&offset=0", "to", "t")
	s.logIn("ann")
	for _, c := range []struct {
		says, topic string
		grant       auth.Operation
	}{{"read", "dlq", auth.Describe}, {"read", "dlq", auth.Read}, {"write", "t", auth.Describe}, {"write", "t", auth.Write}} {
		s.post(againPath, form, http.StatusForbidden, "allow ann "+c.says+" --topic "+c.topic)
		s.permit(auth.Allow, c.grant, auth.Topic, c.topic, "*")
	}
	s.post(againPath, form, http.StatusOK, ">t, partition 0, offset 0")
}

func TestOtherSitesCannotCopyGrantOrDelete(t *testing.T) {
	s := serve(t)
	for _, path := range []string{againPath, "/group/delete-offsets", "/schema/delete", "/schema/compatibility", "/access/grant"} {
		if status, body := s.ask("POST", path, url.Values{}, "Sec-Fetch-Site", "cross-site"); !strings.Contains(body, "cross-origin request rejected") {
			t.Errorf("%s: %d", path, status)
		}
	}
}
