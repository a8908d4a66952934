package gateway

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/harness"
)

// TestSpeed measures three real nodes. Kafka's client is franz-go without compression and lingering. The
// HTTP client changes nodes with each request, as behind a load balancer.
func TestSpeed(t *testing.T) {
	if os.Getenv("CHRONIK_HTTP_SPEED") == "" {
		return
	}
	s, c := processes(t)
	s.create("t", 6)
	cl := s.kafka(kgo.DefaultProduceTopic("t"), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	t.Run("streams", func(t *testing.T) { // first, while the heap is small
		one := s.at(0)
		one.t = t
		idleStreams(one, c.Nodes[0].PID())
	})
	oneWrite(s, cl)
	batches(s, cl)
}

func median[T cmp.Ordered](all []T) T { return slices.Sorted(slices.Values(all))[len(all)/2] }

// post writes without decoding the answer.
func (s site) post(path, body string) error {
	resp, err := s.open("POST "+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err = io.Copy(io.Discard, resp.Body); resp.StatusCode != 200 {
		return errors.New(resp.Status)
	}
	return err
}

func idleStreams(s site, pid int) {
	measure := func(span time.Duration) (cores float64, rss int64) {
		before, err := harness.UsageOf(pid)
		s.must(err)
		time.Sleep(span)
		after, err := harness.UsageOf(pid)
		s.must(err)
		return float64(after.CPU-before.CPU) / float64(span), after.RSS
	}
	cursor := s.gets("GET /topics/t/records").Cursor
	idleCores, idleBytes := measure(4 * time.Second)
	for range 1000 {
		s.follow("/topics/t/records?cursor=" + cursor)
	}
	cores, rss := measure(12 * time.Second) // Each stream has one event in that time.
	s.t.Logf("1,000 idle streams: %d MB more, and %.3f cores where the node took %.3f (aims: 100 MB, 0.05 more)", (rss-idleBytes)/1e6, cores, idleCores)
}

func oneWrite(s site, cl *kgo.Client) {
	value := strings.Repeat("x", 100)
	var kafka, plain []time.Duration
	for end := time.Now().Add(4 * time.Second); time.Now().Before(end); {
		key, began := strconv.Itoa(len(kafka)), time.Now()
		s.must(cl.ProduceSync(s.t.Context(), kgo.KeyStringRecord(key, value)).FirstErr())
		kafka = append(kafka, time.Since(began))
		began = time.Now()
		s.must(s.post("/topics/t/records?key=other"+key, value))
		plain = append(plain, time.Since(began))
	}
	s.t.Logf("one write, median of %d: Kafka %v, HTTP %v (aim: at most 1 ms more)", len(kafka), median(kafka), median(plain))
}

func batches(s site, cl *kgo.Client) {
	const count, writers = 500, 8
	value := bytes.Repeat([]byte("x"), 1000)
	object := `{"value":"` + string(value) + `"}`
	posting := func(path, body string) func() error {
		return func() error { return s.format("json").post(path, body) }
	}
	ways := []struct {
		name  string
		write func() error
	}{
		{"Kafka", func() error {
			records := make([]*kgo.Record, count)
			for i := range records {
				records[i] = kgo.SliceRecord(value)
			}
			return cl.ProduceSync(s.t.Context(), records...).FirstErr()
		}},
		{"input=lines", posting("/topics/t/records?input=lines", strings.Repeat(string(value)+"\n", count))},
		{"input=json", posting("/topics/t/records?input=json", strings.Repeat(object+"\n", count))},
		{"Confluent's JSON", posting("/topics/t", `{"records":[`+strings.Repeat(object+",", count-1)+object+"]}")},
	}
	rates := make([][]float64, len(ways))
	for range 3 {
		for i, way := range ways {
			var written atomic.Int64
			var all sync.WaitGroup
			began := time.Now()
			for range writers {
				all.Go(func() {
					for time.Since(began) < time.Second {
						if err := way.write(); err != nil {
							s.t.Error(way.name, err)
							return
						}
						written.Add(int64(count * len(value)))
					}
				})
			}
			all.Wait()
			rates[i] = append(rates[i], float64(written.Load())/1e6/time.Since(began).Seconds())
		}
	}
	for i, way := range ways {
		s.t.Logf("batches of 1 KB records, %s: %.0f MB/s, %.0f %% of Kafka's (aim: 50 %%)", way.name, rates[i], 100*median(rates[i])/median(rates[0]))
	}
}
