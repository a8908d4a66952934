package registry

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/ui/cli"
)

// consumed writes a value to the new topic t, and returns what chronik consume prints.
func (s site) consumed(value string, flags ...string) string {
	_, err := s.Admin.CreateTopic(s.t.Context(), 1, 1, nil, "t")
	s.must(err)
	s.must(s.Client.ProduceSync(s.t.Context(), &kgo.Record{Topic: "t", Value: []byte(value)}).FirstErr())
	return s.chronik(append([]string{"consume", "t", "-e"}, flags...)...)
}

// chronik runs a command, which must succeed, and returns what it prints.
func (s site) chronik(args ...string) string {
	s.t.Helper()
	var out, errs strings.Builder
	code := cli.Main(append(args, "-b", s.nodes[0].KafkaAddr()), &out, &errs)
	if code != 0 {
		s.t.Fatalf("chronik %v: exit code %d: %s", args, code, errs.String())
	}
	return strings.TrimSuffix(out.String(), "\n")
}

// Scripts cut off the frame with tail -c +6, or hand the bytes to chronik produce.
func TestConsumeKeepsTheBytesBesideAnotherRegistry(t *testing.T) {
	s := start(t, 1)
	s.foreign(stored("t-value", 1, `"long"`))
	const value = "\x00\x00\x00\x00\x01\x0e"
	if got := s.consumed(value); got != value {
		t.Errorf("a pipe gets %q, and not %q", got, value)
	}
}

func TestConsumeFindsTheContextAtTheRegistryToo(t *testing.T) {
	s := start(t, 1)
	s.want("POST /subjects/other/versions", posted(record("Other", "int")), `"id":1,`)
	s.want("POST /subjects/another/versions", posted(`"int"`), `"id":2,`)
	s.want("POST /subjects/:.c:other/versions", posted(record("Own", "int")), `"id":1,`)
	s.want("POST /subjects/:.c:t-value/versions", posted(`{"type":"record","name":"O","fields":[{"name":"r","type":"R"}]}`, needs("other")), `"id":2,`)
	if got := s.consumed("\x00\x00\x00\x00\x02\x0e", "--registry", s.url); got != `{"r":{"fOwn":7}}` {
		t.Errorf("the value is printed as %s", got)
	}
}
