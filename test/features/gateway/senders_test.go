package gateway

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

func TestWhatSendersAddIsAccepted(t *testing.T) {
	s := start(t, 1)
	s.want("HEAD /topics/t/records?key=a&keep=X-Signature", "", 200)
	s.want("HEAD /topics/t/records?kye=a", "", 400)
	s.want("HEAD /topics/t", "", 404)
	s.want("HEAD /groups/g/take?topic=t", "", 405)
	s.want("HEAD /", "", 200)
	s.want("POST /topics/t/records?partition=0&bodySHA256=00ff", "one", 200)
	cursor := s.gets("GET /topics/t/records?from=start&_=1&lastEventId=", "one").Cursor
	s.want("POST /topics/t/records?ignore=a&b=1", "x", 400, "ignore=")
	s.want("POST /topics/t/records?partition=0&ignore=data.id,type&ignore=time&data.id=1&type=a&type=b&time=theirs", "two", 200)
	for _, name := range []string{"lastEventId", "evs_last_event_id"} {
		if _, a := s.follow("/topics/t/records?from=start&" + name + "=" + cursor)(); !slices.Equal(a.values(), []string{"two"}) {
			t.Error(name, a.text)
		}
	}
}

func TestTextIsStoredAsItWasMeant(t *testing.T) {
	s := start(t, 1)
	s.create("t", 1)
	const lines, plain, v2 = "/records?input=lines", "text/plain; charset=", "application/vnd.kafka.text.v2+json"
	for _, c := range []struct {
		path, contentType, body string
		status                  int
		values                  string
	}{
		{lines, "", "\xff\xfe\xfc\x00\r\x00\n\x00b\x00", 200, "ü|b"},
		{lines, plain + "utf-8", "\xfe\xff\x00\xfc", 200, "ü"},
		{lines, plain + "UTF-16", "\xfe\xff\x00a\x00\n\x00b", 200, "a|b"},
		{lines, plain + "UTF-16", "\x00\x4ea\x00", 400, ""}, // This is a text in either byte order.
		{lines, plain + "utf-16le", "a\x00b\x00", 200, "ab"},
		{lines, plain + "ISO-8859-1", "M\xfcller", 200, "Müller"},
		{lines, plain + "us-ascii", "ü", 200, "ü"},
		{lines, plain + "binary", "a\x00b\x00", 200, "a\x00b\x00"},
		{lines, "", "a\rb\r", 200, "a|b"},
		{lines, "", "a\rb\nc", 200, "a\rb|c"},
		{lines, "", "\xfc\r\xfc", 200, "\xfc\r\xfc"},
		{lines, "", "a\x00b\x00", 200, "a\x00b\x00"}, // No encoding is guessed.
		{lines, "", "ab\x00c\n\x00\x00de\n", 200, "ab\x00c|\x00\x00de"},
		{lines, "", "a\tb\nc\x01d\n", 200, "a\tb|c\x01d"},
		{lines, "", "\xff\xfea\x00b", 400, ""},
		{lines, "", "\xff\xfe\x00\x00a\x00\x00\x00", 415, ""},
		{lines, plain + "shift_jis", "a\n\x81", 400, ""},
		{lines, plain + "other", "\xfc", 415, ""},
		{"/records", plain + "latin1", "\xff\xfe\xfc\r", 200, "\xff\xfe\xfc\r"},
		{"/records?input=json", plain + "latin1", "{\"value\":\"\xfc\"}", 200, "ü"},
		{"", v2 + "; charset=latin1", "{\"records\":[{\"value\":\"\xfc\"}]}", 200, "ü"},
		{"", v2, "{\"records\":[{\"value\":\"\xfc\"}]}", 400, ""},
	} {
		cursor := s.gets("GET /topics/t/records").Cursor
		s.with("Content-Type", c.contentType).want("POST /topics/t"+c.path, c.body, c.status)
		a := s.want("GET /topics/t/records?cursor="+cursor, "", 200)
		got := strings.Join(a.values(), "|")
		if got == "(no text)" {
			got = string(a.Records[0].Bytes)
		}
		if got != c.values {
			t.Errorf("%q as %q is stored as %q", c.body, c.contentType, got)
		}
	}
}

func TestAWriteChoosesItsPartitioner(t *testing.T) {
	s := start(t, 1).format("text")
	s.create("t", 7)
	for _, key := range []string{"ann", "bob", "cy", "dee"} {
		want := fmt.Sprintf(`"partition":%d,`, crc32.ChecksumIEEE([]byte(key))%7)
		s.want("POST /topics/t/records?partitioner=crc32&key="+key, "x", 200, want)
		s.want("POST /topics/t?partitioner=consistent_random", `{"records":[{"key":"`+key+`"}]}`, 200, want)
	}
	s.want("POST /topics/t/records?partitioner=md5", "x", 400, "murmur2")
}

func TestEventsAreSmallAndEachCanBeResumedFrom(t *testing.T) {
	s := start(t, 1)
	s.create("t", 1)
	var values []string
	for i := range 1500 {
		values = append(values, fmt.Sprintf("%0100d", i))
	}
	values[700] = strings.Repeat("x", 70_000)
	s.want("POST /topics/t/records?input=lines", strings.Join(values, "\n"), 200, `"offset":1499}]`)
	next := s.follow("/topics/t/records?from=start")
	for len(values) > 0 {
		_, a := next()
		n := len(a.Records)
		size := len("retry: 1000\nevent: message\ndata: \nid: \n\n" + a.text + a.Cursor)
		if n == 0 || n > 1 && size >= 64<<10 || !slices.Equal(a.values(), values[:n]) {
			t.Fatalf("an event has %d records in %d bytes: %.300s", n, size, a.text)
		}
		values = values[n:]
		s.gets("GET /topics/t/records?max=1&cursor="+a.Cursor, values[:min(1, len(values))]...)
	}
}

func TestOnlyProbesAndPreflightsNeedNoCredentials(t *testing.T) {
	const app = "https://app.example"
	s := start(t, 1, func(c *config.Node) { c.HTTP.Access, c.HTTPOrigins = config.ForUsers, app })
	s.want("GET /readyz", "", 200, "ok")
	s.want("HEAD /readyz", "", 200)
	ann := s.user("ann")
	for _, c := range []struct {
		by             site
		method, origin string
		status         int
		allowed        string
	}{
		{s, "OPTIONS", app, 204, app}, {s, "POST", app, 401, app}, {ann, "POST", app, 200, app}, {s, "HEAD", "", 401, ""},
		{s, "OPTIONS", app + ".org", 405, ""}, {ann, "POST", app + ".org", 403, ""}, {ann, "GET", "null", 200, ""},
	} {
		resp, err := c.by.with("Origin", c.origin).open(c.method+" /topics/t/records", nil)
		s.must(err)
		resp.Body.Close()
		if resp.StatusCode != c.status || resp.Header.Get("Access-Control-Allow-Origin") != c.allowed {
			t.Errorf("%s from %q: %s %v", c.method, c.origin, resp.Status, resp.Header)
		}
	}
}
