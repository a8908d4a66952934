package registry

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func (s site) writeText(topic string) error {
	return s.Client.ProduceSync(s.t.Context(), &kgo.Record{Topic: topic, Value: []byte("text")}).FirstErr()
}

// wantGuardedCopy checks that a topic has the record of writeText, and refuses another one.
func (s site) wantGuardedCopy(topic string) {
	s.t.Helper()
	if got := s.chronik("consume", topic, "-e"); got != "text" {
		s.t.Errorf("the copy has %q", got)
	}
	if err := s.writeText(topic); !errors.Is(err, kerr.InvalidRecord) {
		s.t.Errorf("a producer of the copy gets %v", err)
	}
}

func TestARestoreCopiesUncheckedAndKeepsTheGuard(t *testing.T) {
	long.Test(t)
	bucket := t.TempDir()
	s := start(t, 1, func(c *config.Node) { c.Remote.URL = "file://" + bucket })
	s.chronik("topic", "create", "t", "-p", "1")
	s.must(s.writeText("t"))
	s.turnGuard("t", "true")
	s.chronik("backup", "create", "b", "--wait")
	s.chronik("topic", "restore", "t", "--from", "b", "--as", "copy", "--wait")
	s.wantGuardedCopy("copy")
}

func TestALinkCopiesUncheckedIntoAGuardedMirror(t *testing.T) {
	long.Test(t)
	source, links := start(t, 1), t.TempDir()
	s := start(t, 1, func(c *config.Node) { c.LinksDir = links })
	s.must(os.WriteFile(filepath.Join(links, "old.properties"), []byte("bootstrap.servers="+source.nodes[0].KafkaAddr()), 0o600))
	source.chronik("topic", "create", "t", "-p", "1")
	s.chronik("link", "create", "old", "--topics", "t", "--execute")
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		if topics, _ := s.Admin.ListTopics(t.Context()); topics.Has("t") {
			break
		}
		if time.Since(began) > s.Timeout {
			t.Fatal("there is no mirror")
		}
	}
	s.turnGuard("t", "true")
	s.must(source.writeText("t"))
	s.chronik("link", "promote", "old", "t", "--execute")
	s.wantGuardedCopy("t")
}
