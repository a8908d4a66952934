package conformance

import (
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/storage/batchgen"
)

// batchAllowance is an intended difference between results that begin with the given texts.
type batchAllowance struct {
	topics, shapes []string // parts of their names; none for all
	kafka, ours    string
	reason         string
}

func (a *batchAllowance) covers(topic, shape, kafka, ours string) bool {
	within := func(parts []string, name string) bool {
		return len(parts) == 0 || slices.ContainsFunc(parts, func(p string) bool { return strings.Contains(name, p) })
	}
	return within(a.topics, topic) && within(a.shapes, shape) && strings.HasPrefix(kafka, a.kafka) && strings.HasPrefix(ours, a.ours)
}

var allowedBatches = []batchAllowance{
	{kafka: "refused: UNKNOWN_SERVER_ERROR", ours: "refused: INVALID_RECORD",
		reason: "Kafka reports an unexpected exception, Chronik that the batch is invalid. Clients give up in both cases."},
	{shapes: []string{"offsets"}, ours: "stored: ",
		reason: "Chronik renumbers records whose offsets are not consecutive. Kafka stores them, " +
			"and consumers skip them; it renumbers them only when it recompresses, and refuses them in compressed batches by accident."},
	{shapes: []string{"a batch and a half"}, kafka: "stored: ", ours: "refused: INVALID_RECORD", reason: "Kafka drops the incomplete batch and acknowledges it."},
	{shapes: []string{"and more bytes"}, kafka: "stored: ", ours: "refused: INVALID_RECORD",
		reason: "Java's consumers ignore bytes behind a compressed stream, others fail."},
	{shapes: []string{"delete horizon"}, kafka: "stored: attributes 0x4", ours: "stored: ",
		reason: "Kafka lets a client set the time at which its tombstones are removed."},
	{shapes: []string{"magic 3"}, kafka: "refused: CORRUPT_MESSAGE", ours: "refused: INVALID_RECORD",
		reason: "Clients send a corrupt batch again, which would not help here."},
	{topics: []string{"compressed"}, shapes: []string{"before 1970", "far below 0", "without an epoch"}, kafka: "refused: UNKNOWN_SERVER_ERROR", ours: "stored: ",
		reason: "Kafka accepts these batches but can't recompress them."},
	{topics: []string{"append time"}, shapes: []string{"append time"}, kafka: "refused: INVALID_TIMESTAMP",
		ours: "stored: ", reason: "The leader sets the time, and ignores the client's."},
	{topics: []string{"compressed"}, shapes: []string{"append time"}, kafka: "stored: ", ours: "stored: ",
		reason: "The records keep their own times, as they do without recompression."},
}

// intactRecords describes the records of sendShape when they are stored unchanged.
const intactRecords = `; 0 now-3000 "k0"="the first value"; 1 now-1000 "k1"="the second value" h:"1" n:""; 2 now-2000 "k2"="the third value"`

// Chronik must accept, refuse and store batches of every shape as Kafka does.
func TestBatchesAreTakenAsByKafka(t *testing.T) {
	t.Parallel()
	cfg := config.Default()
	cfg.KafkaAddr, cfg.AdminAddr, cfg.DataDir = "127.0.0.1:0", "", "/data"
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(node.Options{Config: cfg, FS: vfs.NewMem(1), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := closeNode(n); err != nil {
			t.Error(err)
		}
	}()
	select {
	case <-n.Ready():
	case <-time.After(patience):
		t.Fatal("the node is not ready")
	}
	kafka, err := loadBatches(filepath.Join("testdata", "batches.txt"))
	if err != nil {
		t.Fatal(err)
	}
	ours, err := playBatches(n.KafkaAddr(), "batches")
	if err != nil {
		t.Fatal(err)
	}
	if len(ours) != len(kafka) {
		t.Errorf("%d answers, %d are recorded: make suite NAME=conformance records them again", len(ours), len(kafka))
	}
	used := make([]bool, len(allowedBatches))
	for _, k := range slices.Sorted(maps.Keys(ours)) {
		if kafka[k] == ours[k] {
			continue
		}
		topic, shape, _ := strings.Cut(k, ": ")
		i := slices.IndexFunc(allowedBatches, func(a batchAllowance) bool { return a.covers(topic, shape, kafka[k], ours[k]) })
		if i < 0 {
			t.Errorf("%s\nKafka:   %s\nChronik: %s", k, kafka[k], ours[k])
			continue
		}
		used[i] = true
	}
	for i, u := range used {
		if !u {
			t.Errorf("an allowed difference no longer occurs, remove it: %s", allowedBatches[i].reason)
		}
	}
	for _, s := range batchgen.Shapes() { // the shapes must be what batchgen says of them
		for _, from := range []map[string]string{kafka, ours} {
			got := from["plain: "+s.Name]
			if s.Valid && (!strings.HasPrefix(got, "stored: ") || !strings.HasSuffix(got, intactRecords)) {
				t.Errorf("%s should be accepted unchanged: %s", s.Name, got)
			}
			if s.Refused && !strings.HasPrefix(got, "refused: ") {
				t.Errorf("%s should be refused: %s", s.Name, got)
			}
		}
	}
}
