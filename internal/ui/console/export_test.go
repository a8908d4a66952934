package console

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node/httpserver"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestAMistakenSearchExportsNoEmptyFile(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	s.write(&kgo.Record{Topic: "t", Value: []byte(`{"total":300}`)})
	const export = "/topic/export?name=t&format=csv&find="
	s.shows(export+url.QueryEscape("total > 500"), "time,partition")
	s.shows(export+url.QueryEscape("sum > 250 or total > 250"), ":300")
	for find, says := range map[string]string{"total => 250": "not an expression", "totl > 250": "has totl"} {
		if status, body := s.ask("GET", export+url.QueryEscape(find), nil); status != http.StatusBadRequest || !strings.Contains(body, says) {
			t.Errorf("%s: %d\n%s", find, status, body)
		}
	}
}

func TestAnExportEndsWithItsIDTokenOrItsSession(t *testing.T) {
	s := serveSSO(t, 1)
	s.signIn()
	c := &Console{node: s.node}
	session := c.openSSO(s.cookies()[0].Value)
	write := func(tokenValid bool) error {
		visitor := &httpserver.Visitor{Valid: func() bool { return tokenValid }}
		file := &attachment{w: httptest.NewRecorder(), r: &request{console: c, visitor: visitor, sso: session}}
		_, err := file.Write([]byte("row"))
		return err
	}

	if err := write(true); err != nil {
		t.Errorf("the export has ended early: %v", err)
	}
	if write(false) == nil {
		t.Error("the export still reads with the groups of an expired token")
	}

	s.ask("POST", "/logout", url.Values{})
	poll.Until(t, bound, "the logout ends the export", func() bool { return write(true) != nil })
}

func TestAnExportHasTheKeysThatCompactionMovesBehindItsEnd(t *testing.T) {
	long.TestOrRace(t)
	s := serve(t, func(n *config.Node) { n.Kafka = map[string]string{"log.cleaner.backoff.ms": "50"} })
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.node.KafkaAddr()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	s.must(err)
	defer cl.Close()
	cluster := &client.Cluster{Client: cl, Admin: kadm.NewClient(cl)}

	_, err = cluster.Admin.CreateTopic(t.Context(), 1, 1, map[string]*string{
		"cleanup.policy": new("compact"), "segment.ms": new("1"), "min.cleanable.dirty.ratio": new("0"),
	}, "t")
	s.must(err)

	const keys = "abc"
	fill := func(value []byte) {
		for _, key := range []byte(keys) {
			s.must(cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Key: []byte{key}, Value: value}).FirstErr())
		}
	}
	fill(make([]byte, 900_000)) // Each fetch returns one.
	overwrite := sync.OnceFunc(func() {
		fill([]byte("new"))
		poll.Until(t, bound, "the old values are removed", func() bool {
			first, err := cluster.Record(t.Context(), "t", 0, 0)
			return err == nil && first.Offset == int64(len(keys))
		})
	})

	var got []byte
	s.must(cluster.Export(t.Context(), client.Newest{Topic: "t"}, bound, func(r *kgo.Record) error {
		overwrite()
		got = append(got, r.Key...)
		return nil
	}))
	if string(got) != "a"+keys {
		t.Errorf("the export has the keys %s", got)
	}
}

func TestNoSpreadsheetFindsAFormulaInACell(t *testing.T) {
	for text, want := range map[string]string{
		"=1+1":      `"'=1+1"`,
		"x;=1+1":    `"x;'=1+1"`,
		"x\t@a;+b":  "\"x\t'@a;'+b\"",
		"x;\t-a":    "\"x;\t'-a\"",
		"x\r\n＝1":   "\"x\r\n'＝1\"",
		`x; "=1+1"`: `"x;' ""=1+1"""`,
		"-1.5":      `"-1.5"`,
		"a=1;b=-2":  `"a=1;b=-2"`,
	} {
		if got := cell([]byte(text)); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestAnExportHasTheColumnsOfItsPage(t *testing.T) {
	s := serve(t)
	s.topic("t", 1)
	s.write(&kgo.Record{Topic: "t", Value: []byte(`{"total":300,"city":"Oslo"}`)})
	body := s.page("/topic/export?name=t&format=csv&column=city&find=" + url.QueryEscape("total > 250"))
	if !strings.Contains(body, `headers,"city","total"`+"\r\n") || !strings.HasSuffix(body, `,"Oslo","300"`+"\r\n") {
		t.Error(body)
	}
}
