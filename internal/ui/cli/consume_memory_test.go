package cli

import (
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/ui/session"
)

// heapAtOutput records the heap in use when a command first prints.
type heapAtOutput struct {
	heap    int64
	written int
}

func (h *heapAtOutput) Write(b []byte) (int, error) {
	if h.written == 0 {
		h.heap = liveHeap()
	}
	h.written += len(b)
	return len(b), nil
}

func liveHeap() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestAnExportDoesNotDecompressAWholeTopicAtOnce(t *testing.T) {
	const records = 256
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	producer, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv(session.BrokersVariable)), kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.GzipCompression()))
	noErrors(t, err)
	defer producer.Close()
	value := strings.Repeat("x", 900_000) // This compresses to about 1 KB.
	for range records {
		noErrors(t, producer.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr())
	}

	before := liveHeap()
	var out heapAtOutput
	var errs strings.Builder
	code := Execute([]string{"consume", "t", "-e", "--timeout", bound.String()}, strings.NewReader(""), &out, &errs)
	if code != 0 || out.written != records*(len(value)+1) {
		t.Fatalf("code %d after %d bytes: %s", code, out.written, &errs)
	}
	if used := out.heap - before; used > int64(out.written/2) {
		t.Errorf("the export of %d MiB held %d MiB", out.written>>20, used>>20)
	}
}
