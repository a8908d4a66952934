package recordcmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

func TestEscapes(t *testing.T) {
	for text, want := range map[string]string{
		`\t`: "\t", `a\nb\r`: "a\nb\r", `\\t`: `\t`, `\x1f`: "\x1f", `\x1fa`: "\x1fa", `\xe`: "\x0e", `\0`: "\x00", `\033[`: "\x1b[", `\44`: ",", `=>`: "=>",
		`\`: `\`, `\q`: `\q`, `\x`: `\x`, `\300`: `\300`, "ä": "ä", "": "",
	} {
		if got := unescape(text); got != want {
			t.Errorf("%s is %q, want %q", text, got, want)
		}
	}
}

// The expected texts are what kcat 1.7.1 prints for the same records, except for %v, which it does
// not have.
func TestFormatsAreKcats(t *testing.T) {
	at := time.UnixMilli(1797910386591)
	full := &kgo.Record{Topic: "k", Partition: 3, Offset: 7, Key: []byte("key"), Value: []byte("value"), Timestamp: at,
		Headers: []kgo.RecordHeader{{Key: "a", Value: []byte("1")}, {Key: "b", Value: []byte{}}, {Key: "c"}}}
	bare := &kgo.Record{Topic: "k", Timestamp: at}
	for _, c := range []struct {
		format, null string
		record       *kgo.Record
		want         string
	}{
		{`%t|%p|%o|%k|%K|%s|%S|%T|%h|%%|\x41|\t\n`, "", full, "k|3|7|key|3|value|5|1797910386591|a=1,b=,c=NULL|%|A|\t\n"},
		{`%k|%K|%s|%S|%h`, "", bare, "|-1||-1|"},
		{`%k|%s`, "NULL", bare, "NULL|NULL"},
		{`%R`, "", full, "\x00\x00\x00\x05"},
		{`%R`, "", bare, "\xff\xff\xff\xff"},
		{`%k %v`, "", full, "key value"},
	} {
		f, err := parseFormat(c.format, c.null)
		if got := string(f.append(nil, c.record)); err != nil || got != c.want {
			t.Errorf("%s: %q, %v; want %q", c.format, got, err, c.want)
		}
	}
	for _, bad := range []string{"%", "a%", "%z", `%\n`} {
		if _, err := parseFormat(bad, ""); err == nil || !strings.Contains(err.Error(), "%") {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// What consume prints as JSON becomes the same record again.
func TestRecordsSurviveJSON(t *testing.T) {
	at := time.UnixMilli(1797910386591)
	for name, r := range map[string]*kgo.Record{
		"text":      {Key: []byte("k"), Value: []byte("a \"b\" <c> \u2028 \x00 ä\r\n"), Timestamp: at},
		"tombstone": {Key: []byte("k"), Timestamp: at},
		"empty":     {Key: []byte{}, Value: []byte{}, Timestamp: at},
		"binary": {Key: []byte{0xff}, Value: []byte("a\xff\x00\xed\xa0\x80"), Timestamp: at,
			Headers: []kgo.RecordHeader{{Key: "n\xff", Value: []byte{0xfe}}, {Key: "n\ufffd"}, {Key: "", Value: []byte{}}}},
		"no time":     {Value: []byte("v"), Timestamp: time.UnixMilli(-1)},
		"far future":  {Value: []byte("v"), Timestamp: time.UnixMilli(1797910386591000)},
		"before 1970": {Value: []byte("v"), Timestamp: time.UnixMilli(-99999999999)},
	} {
		line, err := json.Marshal(client.NewRecord(r))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		var in notation.RecordInput
		if err := json.Unmarshal(line, &in); err != nil {
			t.Errorf("%s: %s: %v", name, line, err)
			continue
		}
		got, err := in.ToProduce()
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		same := sameBytes(got.Key, r.Key) && sameBytes(got.Value, r.Value) &&
			got.Timestamp.UnixMilli() == r.Timestamp.UnixMilli() && len(got.Headers) == len(r.Headers)
		for i := range r.Headers {
			same = same && got.Headers[i].Key == r.Headers[i].Key && sameBytes(got.Headers[i].Value, r.Headers[i].Value)
		}
		if !same {
			t.Errorf("%s: %s became %+v", name, line, got)
		}
	}
}

// sameBytes tells null from empty.
func sameBytes(a, b []byte) bool { return (a == nil) == (b == nil) && string(a) == string(b) }

func TestRefusedKeylessRecordsAreExplained(t *testing.T) {
	w := &writer{p: &producing{topic: "t"}}
	if err := w.explain(t.Context(), &kgo.Record{}, kerr.InvalidRecord); !errors.Is(err, kerr.InvalidRecord) || !strings.Contains(err.Error(), "--key-separator") {
		t.Error(err)
	}
	if err := w.explain(t.Context(), &kgo.Record{Key: []byte("k")}, kerr.InvalidRecord); !errors.Is(err, kerr.InvalidRecord) || strings.Contains(err.Error(), keyHelp) {
		t.Error(err)
	}
}

// A coordinator that moves does not end a command that consumes for a group; a group that it may
// not use does.
func TestAGroupIsJoinedAgain(t *testing.T) {
	for _, c := range []struct {
		err   error
		again bool
	}{
		{&kgo.ErrGroupSession{Err: kerr.NotCoordinator}, true},
		{&kgo.ErrGroupSession{Err: fmt.Errorf("heartbeat: %w", kerr.CoordinatorLoadInProgress)}, true},
		{&kgo.ErrGroupSession{Err: kerr.GroupAuthorizationFailed}, false},
		{&kgo.ErrGroupSession{Err: errors.New("no such host")}, false},
		{kerr.NotLeaderForPartition, false},
	} {
		if again := joinsAgain(c.err); again != c.again {
			t.Errorf("%v: %v", c.err, again)
		}
	}
}
