package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// workload is a run against a cluster. It has a connection to each server, and uses the one to a
// stream's leader, as Kafka's clients do.
type workload struct {
	duration time.Duration
	size     int
	streams  int
	rate     int

	conns [servers]*nats.Conn
	js    [servers]jetstream.JetStream
	tally atomic.Pointer[tally] // of the present publish
}

// tally counts the acknowledged messages and their latencies: each message begins with the time
// when it was sent.
type tally struct {
	acked  atomic.Int64
	lat    times
	failed atomic.Pointer[error]
}

// window is the number of messages that may wait for their acknowledgement, over all streams.
const window = 24_000

func (w *workload) connect(port int) error {
	for i := range servers {
		var err error
		if w.conns[i], err = nats.Connect(fmt.Sprintf("nats://127.0.0.1:%d", port+i), nats.DontRandomize(), nats.IgnoreDiscoveredServers()); err != nil {
			return err
		}
		acked := func(_ jetstream.JetStream, m *nats.Msg, _ *jetstream.PubAck) {
			t := w.tally.Load()
			t.acked.Add(1)
			t.lat.add(time.Duration(time.Now().UnixNano() - int64(binary.BigEndian.Uint64(m.Data))))
		}
		failed := func(_ jetstream.JetStream, _ *nats.Msg, err error) { w.tally.Load().failed.CompareAndSwap(nil, &err) }
		if w.js[i], err = jetstream.New(w.conns[i], jetstream.WithPublishAsyncMaxPending(window/servers), jetstream.WithPublishAsyncTimeout(30*time.Second),
			jetstream.WithPublishAsyncAckHandler(acked), jetstream.WithPublishAsyncErrHandler(failed)); err != nil {
			return err
		}
	}
	return nil
}

func (w *workload) close() {
	for _, c := range w.conns {
		if c != nil {
			c.Close()
		}
	}
}

// ready waits until a stream can be created and deleted.
func (w *workload) ready(ctx context.Context) error {
	for {
		tryCtx, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, err := w.js[0].CreateOrUpdateStream(tryCtx, config("ready"))
		if err == nil {
			err = w.js[0].DeleteStream(tryCtx, "ready")
		}
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func config(stream string) jetstream.StreamConfig {
	return jetstream.StreamConfig{Name: stream, Subjects: []string{stream}, Replicas: servers, Storage: jetstream.FileStorage}
}

// stream is a stream and the connection to the server that leads it.
type stream struct {
	name string
	js   jetstream.JetStream
}

// create creates the streams. The function that it returns deletes them.
func (w *workload) create(ctx context.Context) ([]stream, func(), error) {
	var out []stream
	remove := func() {
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		for _, s := range out {
			_ = w.js[0].DeleteStream(ctx, s.name) // the directory is removed at the end
		}
	}
	for i := range w.streams {
		s := stream{name: fmt.Sprintf("bench-%d-%d", time.Now().UnixNano(), i)}
		created, err := w.js[0].CreateStream(ctx, config(s.name))
		if err != nil {
			return out, remove, fmt.Errorf("creating a stream: %w", err)
		}
		for id := range servers {
			if c := created.CachedInfo().Cluster; c != nil && c.Leader == name(id+1) {
				s.js = w.js[id]
			}
		}
		if s.js == nil {
			return out, remove, fmt.Errorf("stream %s has no leader", s.name)
		}
		out = append(out, s)
	}
	return out, remove, nil
}

// times collects durations.
type times struct {
	mu sync.Mutex
	d  []time.Duration
}

func (t *times) add(d time.Duration) { t.mu.Lock(); t.d = append(t.d, d); t.mu.Unlock() }

func (t *times) at(q float64) float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.d) == 0 {
		return 0
	}
	slices.Sort(t.d)
	return t.d[min(len(t.d)-1, int(q*float64(len(t.d))))].Seconds() * 1e3
}

// result is the data after "end".
type result struct {
	Bytes    int64
	P50, P99 float64 // ms
}

func begin() { fmt.Println("begin") }

func end(r result) error {
	text, err := json.Marshal(r)
	fmt.Println("end", string(text))
	return err
}

// publish sends messages until over returns true, and waits for their acknowledgements.
func (w *workload) publish(ctx context.Context, streams []stream, over func(i int) bool) (*tally, error) {
	value := make([]byte, w.size)
	r := rand.New(rand.NewPCG(1, uint64(w.size)))
	for i := range value {
		value[i] = byte('a' + r.IntN(26))
	}
	t := &tally{}
	w.tally.Store(t)
	for i := 0; !over(i) && t.failed.Load() == nil; i++ {
		s := streams[i%len(streams)]
		v := slices.Clone(value)
		binary.BigEndian.PutUint64(v, uint64(time.Now().UnixNano()))
		if _, err := s.js.PublishAsync(s.name, v, jetstream.WithStallWait(30*time.Second)); err != nil {
			return nil, err
		}
	}
	for _, js := range w.js {
		select {
		case <-js.PublishAsyncComplete():
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if err := t.failed.Load(); err != nil {
		return nil, *err
	}
	return t, nil
}

func (w *workload) produce(ctx context.Context) error {
	streams, remove, err := w.create(ctx)
	defer remove()
	if err != nil {
		return err
	}
	during := func(d time.Duration) func(int) bool {
		until := time.Now().Add(d)
		return func(i int) bool { return i%64 == 0 && time.Now().After(until) }
	}
	if _, err := w.publish(ctx, streams, during(w.duration/5)); err != nil {
		return err
	}
	begin()
	t, err := w.publish(ctx, streams, during(w.duration))
	if err != nil {
		return err
	}
	return end(result{Bytes: t.acked.Load() * int64(w.size), P50: t.lat.at(.5), P99: t.lat.at(.99)})
}

func (w *workload) latency(ctx context.Context) error {
	streams, remove, err := w.create(ctx)
	defer remove()
	if err != nil {
		return err
	}
	paced := func(d time.Duration) func(int) bool {
		start := time.Now()
		return func(i int) bool {
			due := time.Duration(i) * time.Second / time.Duration(w.rate)
			time.Sleep(time.Until(start.Add(due)))
			return due >= d
		}
	}
	if _, err := w.publish(ctx, streams, paced(w.duration/5)); err != nil {
		return err
	}
	begin()
	t, err := w.publish(ctx, streams, paced(w.duration))
	if err != nil {
		return err
	}
	return end(result{P50: t.lat.at(.5), P99: t.lat.at(.99)})
}

// consume reads the messages produced at full speed, all streams at once, again and again for a
// fifth of the duration.
func (w *workload) consume(ctx context.Context) error {
	streams, remove, err := w.create(ctx)
	defer remove()
	if err != nil {
		return err
	}
	until := time.Now().Add(w.duration)
	t, err := w.publish(ctx, streams, func(i int) bool { return i > 0 && i%(64*len(streams)) == 0 && time.Now().After(until) })
	if err != nil {
		return err
	}
	n := t.acked.Load()
	begin()
	var bytes int64
	for end := time.Now().Add(w.duration / 5); bytes == 0 || time.Now().Before(end); bytes += n * int64(w.size) {
		var wg sync.WaitGroup
		errs := make([]error, len(streams))
		for i, s := range streams {
			wg.Go(func() { errs[i] = read(ctx, s, int(n)/len(streams)) })
		}
		wg.Wait()
		if err := errors.Join(errs...); err != nil {
			return err
		}
	}
	return end(result{Bytes: bytes})
}

// read reads n messages from the beginning of a stream, in order.
func read(ctx context.Context, s stream, n int) error {
	c, err := s.js.OrderedConsumer(ctx, s.name, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return err
	}
	messages, err := c.Messages(jetstream.PullMaxMessages(10_000))
	if err != nil {
		return err
	}
	defer messages.Stop()
	for range n {
		if _, err := messages.Next(); err != nil {
			return err
		}
	}
	return nil
}
