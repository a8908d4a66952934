package chronik_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func start(t *testing.T, c chronik.Config) *chronik.Server {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	s, err := chronik.Start(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return s
}

func TestDataDirIsKeptAndATemporaryOneIsNot(t *testing.T) {
	ports, err := freeport.Ports(1) // no other test gets it after the broker has stopped
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("TMPDIR", t.TempDir())
	dir := filepath.Join(t.TempDir(), "data")
	for i := range 3 {
		s := start(t, chronik.Config{DataDir: dir})
		c, err := kgo.NewClient(kgo.SeedBrokers(s.Addr()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("kept"))
		if err != nil {
			t.Fatal(err)
		}
		r, err := c.ProduceSync(t.Context(), kgo.StringRecord("x")).First()
		c.Close()
		if err != nil || r.Offset != int64(i) {
			t.Fatalf("start %d: offset %d, %v", i, r.Offset, err)
		}
		if err := s.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	s := start(t, chronik.Config{KafkaAddr: fmt.Sprintf("127.0.0.1:%d", ports[0])})
	if left, err := os.ReadDir(os.TempDir()); err != nil || len(left) != 1 {
		t.Fatalf("temporary directories: %v, %v", left, err)
	}
	if err := s.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(os.TempDir()); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	if c, err := net.DialTimeout("tcp", s.Addr(), time.Minute); err == nil {
		c.Close()
		t.Error("a stopped broker takes connections")
	}
}

// Broker configs have Kafka's names, even if the server has flags for them.
func TestKafkaConfigs(t *testing.T) {
	s := start(t, chronik.Config{Kafka: map[string]string{"num.partitions": "3", "default.replication.factor": "1", "log.retention.ms": "1000000"}})
	c, err := kgo.NewClient(kgo.SeedBrokers(s.Addr()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("three"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr(); err != nil {
		t.Fatal(err)
	}
	topics, err := kadm.NewClient(c).ListTopics(t.Context(), "three")
	if err != nil || len(topics["three"].Partitions) != 3 {
		t.Errorf("%+v, %v", topics, err)
	}
	if _, err := chronik.Start(t.Context(),
		chronik.Config{Kafka: map[string]string{"num.partitions": "none"}}); err == nil || !strings.Contains(err.Error(),
		`Config.Kafka["num.partitions"]`) {
		t.Error(err)
	}
}

// An error names the fields of Config, and not the flags of a command line that the program does
// not have.
func TestStartRefusesAndLeavesNothing(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	settings := func(name, value string) chronik.Config {
		return chronik.Config{Settings: map[string]string{name: value}}
	}
	kafka := func(name, value string) chronik.Config {
		return chronik.Config{Kafka: map[string]string{name: value}}
	}
	for name, c := range map[string]struct {
		cfg  chronik.Config
		want []string
	}{
		"bad peers":            {chronik.Config{Peers: "nobody"}, []string{"Config.Peers: ", "id@host:port"}},
		"no node id":           {chronik.Config{Peers: "1@127.0.0.1:1", RaftAddr: "127.0.0.1:2"}, []string{"Config.NodeID: ", "a node with Config.Peers"}},
		"every address":        {chronik.Config{KafkaAddr: "0.0.0.0:0"}, []string{"Config.AdvertisedKafkaAddr: ", "Config.KafkaAddr 0.0.0.0:0"}},
		"port in use":          {chronik.Config{KafkaAddr: taken.Addr().String()}, []string{taken.Addr().String(), "another Config.KafkaAddr"}},
		"admin port in use":    {chronik.Config{AdminAddr: taken.Addr().String()}, []string{taken.Addr().String(), "another Config.AdminAddr"}},
		"no directory":         {chronik.Config{DataDir: "/dev/null/data"}, []string{"/dev/null/data", "with Config.DataDir"}},
		"unknown config":       {kafka("log.retention.mss", "1"), []string{"Config.Kafka: ", "log.retention.mss"}},
		"a config with a flag": {kafka("num.partitions", "many"), []string{`Config.Kafka["num.partitions"]: "many"`}},
		"a config of a field":  {kafka("log.dirs", "data"), []string{"log.dirs is set by Config.DataDir"}},
		"unknown setting":      {settings("memory", "1GiB"), []string{`Config.Settings["memory"]: there is no such setting`}},
		"too little memory":    {settings("memory-limit", "1MiB"), []string{`Config.Settings["memory-limit"]: 1MiB is too little`}},
		"no certificates":      {settings("peer-tls", "required"), []string{`Config.Settings["certs-dir"]: missing: Config.Settings["peer-tls"] required`}},
		"a field's setting":    {settings("data-dir", "data"), []string{"set Config.DataDir"}},
		"a config's setting":   {settings("num-partitions", "3"), []string{`set Config.Kafka["num.partitions"]`}},
	} {
		s, err := chronik.Start(t.Context(), c.cfg)
		if err == nil {
			t.Errorf("%s: started", name)
			s.Stop(t.Context())
			continue
		}
		for _, want := range c.want {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %q is not in: %v", name, want, err)
			}
		}
		if strings.Contains(err.Error(), "--") {
			t.Errorf("%s: the error speaks of a flag: %v", name, err)
		}
	}
	if left, err := os.ReadDir(os.TempDir()); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// A broker whose peers do not start says which of them it was waiting for.
func TestStartSaysWhyItRanOutOfTime(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	ports, err := freeport.Ports(1)
	if err != nil {
		t.Fatal(err)
	}
	peer := fmt.Sprintf("127.0.0.1:%d", ports[0])
	ctx, cancel := context.WithTimeout(t.Context(), time.Second) // as a program does that does not want to wait for ever
	defer cancel()
	_, err = chronik.Start(ctx, chronik.Config{NodeID: 1, Peers: "1@127.0.0.1:1,2@" + peer, RaftAddr: "127.0.0.1:0"})
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("without its peer: %v", err)
	}
	for _, want := range []string{"waiting for peers", "node 2 at " + peer} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not in: %v", want, err)
		}
	}
	if left, err := os.ReadDir(os.TempDir()); err != nil || len(left) != 1 || !strings.HasPrefix(left[0].Name(), "chronik-test-ports") {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

// So does one that has lost the others of its cluster.
func TestStartNamesThePeersThatAreAway(t *testing.T) {
	ports, err := freeport.Ports(2)
	if err != nil {
		t.Fatal(err)
	}
	addrs := []string{fmt.Sprintf("127.0.0.1:%d", ports[0]), fmt.Sprintf("127.0.0.1:%d", ports[1])}
	var nodes []chronik.Config
	for i, addr := range addrs {
		nodes = append(nodes, chronik.Config{NodeID: int32(i + 1), Peers: "1@" + addrs[0] + ",2@" + addrs[1], RaftAddr: addr, DataDir: t.TempDir()})
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	first := make(chan error, 1)
	var started *chronik.Server
	go func() {
		var err error
		started, err = chronik.Start(ctx, nodes[0])
		first <- err
	}()
	second, err := chronik.Start(ctx, nodes[1])
	if err = errors.Join(err, <-first); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(started.Stop(ctx), second.Stop(ctx)); err != nil {
		t.Fatal(err)
	}
	short, end := context.WithTimeout(t.Context(), time.Second)
	defer end()
	_, err = chronik.Start(short, nodes[0])
	if want := "node 2 at " + addrs[1] + " is not connected"; !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), want) {
		t.Errorf("%q is not in: %v", want, err)
	}
}

// What the server has flags for and Config no field, Settings sets.
func TestSettings(t *testing.T) {
	certs := filepath.Join(t.TempDir(), "certs")
	if _, err := chronik.Start(t.Context(),
		chronik.Config{Settings: map[string]string{"certs-dir": certs}}); err == nil || !strings.Contains(err.Error(), certs) {
		t.Errorf("a broker without the certificates that it was told of: %v", err)
	}
	var log bytes.Buffer
	s := start(t, chronik.Config{Settings: map[string]string{"memory-limit": "512MB"}, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	c, err := kgo.NewClient(kgo.SeedBrokers(s.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := kadm.NewClient(c).CreateTopic(t.Context(), 9999, 1, nil, "wide"); !errors.Is(err, kerr.PolicyViolation) {
		t.Errorf("a topic that does not fit into the memory: %v", err)
	}
	if err := s.Stop(t.Context()); err != nil { // from now on it does not write to the log
		t.Fatal(err)
	}
	for _, want := range []string{"Settings[\\\"request-memory\\\"] is reduced to", "512000000"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("%q is not in the log: %s", want, log.String())
		}
	}
}
