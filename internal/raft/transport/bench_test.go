package transport

import (
	"fmt"
	"io"
	"log/slog"
	"sync"
	"syscall"
	"testing"
	"time"
	"uuid"

	"go.etcd.io/raft/v3/raftpb"
)

// benchHandler counts entry bytes; tokens limits the messages that are not delivered yet, as raft's
// inflight window does.
type benchHandler struct {
	recorder
	tokens chan struct{}
	seen   sync.WaitGroup
}

func (h *benchHandler) HandleEnvelopes(_ int32, envs []Envelope) {
	for range envs {
		<-h.tokens
		h.seen.Done()
	}
}

func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkAppendEntries sends MsgApps through real sockets. Sender and receiver run in this
// process, so that cpu-ms/MB is the cost of both.
func BenchmarkAppendEntries(b *testing.B) {
	ca := &testAuthority{t: b}
	ca.issue("authority")
	for _, size := range []int{1 << 10, 64 << 10, 1 << 20} {
		b.Run(fmt.Sprintf("%dKiB", size>>10), func(b *testing.B) {
			benchmarkAppends(b, size, func(*Config) {})
		})
		b.Run(fmt.Sprintf("%dKiB-TLS", size>>10), func(b *testing.B) {
			benchmarkAppends(b, size, func(c *Config) { ca.secure(int(c.NodeID))(c, nil) })
		})
	}
}

// benchmarkAppends sends entries of size bytes. secure may add TLS to the config of each node.
func benchmarkAppends(b *testing.B, size int, secure func(*Config)) {
	window := max(8, (8<<20)/size)
	h := &benchHandler{tokens: make(chan struct{}, min(window, 4096))}
	cfg := Config{NodeID: 2, Dir: uuid.New(), Listen: "127.0.0.1:0", ClusterID: func() string { return testCluster },
		Logger: slog.New(slog.NewTextHandler(io.Discard, nil))}
	secure(&cfg)
	srv, err := NewServer(cfg, h)
	if err != nil {
		b.Fatal(err)
	}
	srv.Start()
	defer srv.Close()
	cfg.NodeID = 1
	secure(&cfg)
	cl := NewClient(cfg, &recorder{})
	defer cl.Close()
	if err := cl.AddPeer(2, srv.Addr().String()); err != nil {
		b.Fatal(err)
	}
	h.seen.Add(1)
	h.tokens <- struct{}{}
	cl.Send(2, appendMsg(1, 2, 1)) // Waits for the stream, because the outbox takes little before it is open.
	h.seen.Wait()
	data := make([]byte, size)
	b.SetBytes(int64(size))
	b.ReportAllocs()
	cpu := cpuTime(b)
	b.ResetTimer()
	h.seen.Add(b.N)
	for i := range b.N {
		h.tokens <- struct{}{}
		cl.Send(2, Envelope{Kind: KindRaft, Group: uint64(i%100 + 1), From: 1, To: 2, Raft: &raftpb.Message{
			Type: raftpb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(3)), LogTerm: new(uint64(3)), Index: new(uint64(i)), Commit: new(uint64(i)),
			Entries: []*raftpb.Entry{{Term: new(uint64(3)), Index: new(uint64(i + 1)), Data: data}}}})
	}
	h.seen.Wait()
	b.StopTimer()
	b.ReportMetric(float64((cpuTime(b)-cpu).Microseconds())/1000/(float64(b.N)*float64(size)/1e6), "cpu-ms/MB")
}
