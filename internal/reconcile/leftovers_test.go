package reconcile

import (
	"log/slog"
	"testing"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/metadata/metadatatest"
)

// oneLog is a write-ahead log with the log of one replica, and its directory.
type oneLog struct {
	Logs
	Partitions
}

func (oneLog) Groups() []uint64 { return []uint64{70} }

func (oneLog) Directories() (map[uint64]string, error) {
	return map[uint64]string{70: "topics/t/0.70"}, nil
}

// The log of a replica that has moved away is deleted with the replica. A question about the log
// alone would be repeated until the node stops, because the log is gone when the answer comes.
func TestALogIsNotAskedForWhileItsReplicaIsOpen(t *testing.T) {
	img := metadata.Empty()
	p := &metadata.Partition{Group: 7, Replicas: []metadata.Replica{{ID: 20, Node: 2}}}
	topic := &metadata.Topic{Name: "t", Partitions: []*metadata.Partition{p}}
	img.NextGroup = 100
	metadatatest.Put(img, topic)
	for _, open := range []bool{true, false} {
		cfg := &Config{Node: 1, Dir: uuid.UUID{1}, Logger: slog.New(slog.DiscardHandler), Logs: oneLog{}, Partitions: oneLog{},
			OpenReplica: func(uint64) (uint64, bool) { return 10, open }}
		asked := 0
		l := leftovers{cfg: cfg, logs: true, mayGo: func(leftover) bool { asked++; return false }}
		l.deleteLogs(t.Context(), img)
		if want := map[bool]int{true: 0, false: 1}[open]; asked != want {
			t.Errorf("replica open %v: asked %d times, want %d", open, asked, want)
		}
	}
}
