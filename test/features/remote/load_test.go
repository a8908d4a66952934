package remote

import (
	"context"
	"crypto/rand"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/harness"
)

// A load has recordsPerSecond records of recordBytes, which makes 10 MB/s.
const recordBytes, recordsPerSecond = 1000, 10_000

// tunedFranz has the settings that docs/remote-replication.md advises.
var tunedFranz = []kgo.Opt{kgo.ProducerLinger(100 * time.Millisecond), kgo.MaxBufferedRecords(200_000)}

// latencies are those of a client's Produce requests.
type latencies struct {
	mu  sync.Mutex
	all []time.Duration
}

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (l *latencies) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, exchange kgo.BrokerE2E) {
	if key != 0 {
		return
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = append(l.all, exchange.DurationE2E())
}

// take returns the median and the 99th percentile since the last call.
func (l *latencies) take() (median, p99 time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()

	all := l.all
	l.all = nil
	if len(all) == 0 {
		return bound, bound
	}
	slices.Sort(all)
	return all[len(all)/2].Round(time.Millisecond), all[len(all)*99/100].Round(time.Millisecond)
}

// pace calls send perSecond times a second for a time, or less often if send is slow.
func pace(length time.Duration, perSecond int, send func(number int)) {
	began := time.Now()
	sent := 0
	for time.Since(began) < length {
		if float64(sent) >= time.Since(began).Seconds()*float64(perSecond) {
			time.Sleep(time.Millisecond)
			continue
		}
		send(sent)
		sent++
	}
}

// franz is a franz-go producer whose records can't be compressed.
type franz struct {
	*kgo.Client
	latencies
	t      *testing.T
	noise  []byte
	failed sync.Once
}

func (c *cluster) newFranz(t *testing.T, topic string, opts ...kgo.Opt) *franz {
	f := &franz{t: t, noise: make([]byte, 8<<20)}
	rand.Read(f.noise)
	usual := []kgo.Opt{kgo.DefaultProduceTopic(topic), kgo.WithHooks(&f.latencies), kgo.ProducerBatchCompression(kgo.NoCompression())}
	f.Client = c.ClientForTest(t, append(usual, opts...)...)
	return f
}

// send produces a record with a key, and may wait for room in the buffer.
func (f *franz) send(number int) {
	from := number * recordBytes % (len(f.noise) - recordBytes)
	record := &kgo.Record{Key: fmt.Append(nil, number), Value: f.noise[from : from+recordBytes]}
	f.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
		if err != nil {
			f.failed.Do(func() { f.t.Errorf("producing: %v", err) })
		}
	})
}

// run offers the usual load for a time, and waits for its acknowledgements.
func (f *franz) run(length time.Duration) {
	pace(length, recordsPerSecond, f.send)
	harness.Within(f.t, bound, f.Flush)
}

// runJava offers records with Kafka's own benchmark, and returns its summary.
func (c *cluster) runJava(t *testing.T, topic string, records int, properties ...string) string {
	script, err := harness.InModule("test/support/kafka/kafka.sh")
	harness.Check(t, err)

	args := []string{script, "tool", "org.apache.kafka.tools.ProducerPerformance", "--topic", topic, "--num-records", fmt.Sprint(records),
		"--record-size", fmt.Sprint(recordBytes), "--throughput", fmt.Sprint(recordsPerSecond), "--bootstrap-server", c.Brokers()[0],
		"--command-property", "client.id=java"}
	out, err := harness.Output(exec.CommandContext(t.Context(), "bash", append(args, properties...)...))
	harness.Check(t, err)

	lines := strings.Split(strings.TrimSpace(out), "\n")
	return lines[len(lines)-1]
}

// runKcat offers the usual load with librdkafka.
func (c *cluster) runKcat(t *testing.T, topic string, length time.Duration, properties ...string) {
	args := []string{"-P", "-K:", "-b", c.Brokers()[0], "-t", topic}
	for _, p := range properties {
		args = append(args, "-X", p)
	}
	cmd := exec.CommandContext(t.Context(), "kcat", args...)
	in, err := cmd.StdinPipe()
	harness.Check(t, err)

	var feeding sync.WaitGroup
	defer feeding.Wait()
	feeding.Go(func() {
		defer in.Close()
		value := strings.Repeat("x", recordBytes)
		pace(length, recordsPerSecond, func(number int) { fmt.Fprintf(in, "%d:%s\n", number, value) })
	})

	_, err = harness.Output(cmd)
	harness.Check(t, err)
}
