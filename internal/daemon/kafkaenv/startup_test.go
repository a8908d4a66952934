package kafkaenv

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
)

func TestTopicsVariable(t *testing.T) {
	for _, c := range []struct {
		value, separator, want string
		warnings               int
	}{
		{`"a:3:1, b:1:2:compact,"`, "", "a 3 1 ;b 1 2 compact;", 1},
		{"a:1:1:compact,delete b", " ", "a 1 1 compact,delete;b -1 -1 ;", 0},
		{"a:2\nb::3\n", "$'\n'", "a 2 -1 ;b -1 3 ;", 0},
		{"a:x:1,b:1:65537,c:1:1", "", "c 1 1 ;", 2},
	} {
		box := &Container{Environ: []string{"KAFKA_CREATE_TOPICS=" + c.value, "KAFKA_CREATE_TOPICS_SEPARATOR=" + c.separator}, Root: t.TempDir()}
		warnings := box.Configure(config.Default())
		var got strings.Builder
		for _, topic := range box.topics {
			fmt.Fprintf(&got, "%s %d %d %s;", topic.Name, topic.Partitions, topic.ReplicationFactor, topic.Configs["cleanup.policy"])
		}
		if got.String() != c.want || len(warnings) != c.warnings {
			t.Errorf("%q: got %q with the warnings %q", c.value, &got, warnings)
		}
	}
}

func TestOnlyTopicsThatLackBrokersAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		box := &Container{topics: []controller.NewTopic{{Name: "old"}, {Name: "bad"}, {Name: "wide"}, {Name: "new"}}}
		failures := map[string]error{"old": controller.ErrTopicExists, "bad": controller.ErrInvalidConfig, "wide": controller.ErrInvalidReplicationFactor}
		attempts := map[string]int{}
		stop := box.CreateTopics(t.Context(), func(_ context.Context, topics []controller.NewTopic) error {
			name := topics[0].Name
			if attempts[name]++; attempts[name] == 5 {
				return nil
			}
			return failures[name]
		}, slog.New(slog.DiscardHandler))
		time.Sleep(creationTime)
		stop()
		if want := map[string]int{"old": 1, "bad": 1, "wide": 5, "new": 1}; !maps.Equal(attempts, want) {
			t.Errorf("attempts: %v, want %v", attempts, want)
		}
	})
}

func TestOnlyTheImagesDefaultAdminPortMoves(t *testing.T) {
	image := t.TempDir()
	for _, dir := range []string{"etc/chronik/launch", "dev/shm"} {
		if err := os.MkdirAll(filepath.Join(image, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		root, addr string
		taken      []int // the port that fails in each attempt
		want       string
	}{
		{image, "0.0.0.0:9644", []int{9644, 9645}, "0.0.0.0:9646"},
		{image, "0.0.0.0:9644", []int{5001}, "0.0.0.0:9644"},
		{image, "localhost:9644", []int{9644}, "localhost:9644"},
		{t.TempDir(), "0.0.0.0:9644", []int{9644}, "0.0.0.0:9644"},
	} {
		n := &config.Node{AdminAddr: c.addr}
		attempts := 0
		err := (&Container{Root: c.root}).WithFreeAdminPort(n, slog.New(slog.DiscardHandler), func() error {
			if attempts++; attempts > len(c.taken) {
				return nil
			}
			return &net.OpError{Addr: &net.TCPAddr{Port: c.taken[attempts-1]}, Err: syscall.EADDRINUSE}
		})
		if moved := c.want != c.addr; n.AdminAddr != c.want || moved != (err == nil) {
			t.Errorf("%+v: got %s, %v", c, n.AdminAddr, err)
		}
		if got := (&Container{Root: c.root}).AdminAddr(c.addr); got != c.want {
			t.Errorf("%+v: chronik ready would ask %s", c, got)
		}
	}
}
