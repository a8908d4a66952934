package reconcile

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// logless is a disk with the directory of a replica, but not its log.
type logless struct {
	Partitions
	fakeMetadata
	did []string
}

func (*logless) Groups() []uint64        { return nil }
func (*logless) Group(uint64) *wal.Group { return nil }
func (l *logless) Discard(dir string)    { l.did = append(l.did, dir) }

func (*logless) MarkDamaged(_ uint64, _ wal.Damage, done func(error)) { done(wal.ErrUnknownGroup) }

func (*logless) Directories(*metadata.Image) (map[uint64]string, error) {
	return map[uint64]string{7: "topics/t/0.7"}, nil
}

func (*logless) Open(*metadata.Topic, *metadata.Partition, metadata.Replica) error {
	return &store.UnusableError{Reason: "there are records of a group whose log is gone"}
}

func (l *logless) Save(context.Context) (uint64, error) {
	l.did = append(l.did, "save")
	return l.img.Index, nil
}

// A replica can have files and no log, if the end of the write-ahead log was lost soon after the
// replica was made. It never opens. Its files go when it does, and not only with the next start.
func TestTheFilesOfAReplicaWithoutALogGoWithIt(t *testing.T) {
	dir := uuid.UUID{1}
	old := metadata.Replica{ID: 10, Node: 1, Dir: dir}
	topic := func(r metadata.Replica) *metadata.Topic {
		return &metadata.Topic{Name: "t", Partitions: []*metadata.Partition{{Group: 7, Replicas: []metadata.Replica{r}}}}
	}
	for name, change := range map[string]func(*metadata.Image){
		"deleted": func(img *metadata.Image) { metadatatest.Delete(img, "t") },
		"replaced": func(img *metadata.Image) {
			metadatatest.Put(img, topic(metadata.Replica{ID: 11, Node: 1, Dir: dir, Log: 70}))
		},
	} {
		img := metadata.Empty()
		img.Index, img.NextGroup = 5, 100
		metadatatest.Put(img, topic(old))
		disk := &logless{fakeMetadata: fakeMetadata{img}}
		r := New(Config{Node: 1, Dir: dir, Clock: clock.System{}, Logger: slog.New(slog.DiscardHandler), Metadata: disk, Logs: disk, Partitions: disk,
			Peers: knownPeers{}, MostReplicas: 5, DropTopics: func(map[uuid.UUID]string) {},
			OpenReplica: func(uint64) (uint64, bool) { return 0, false }})
		if r.replicas.reconcile(t.Context(), img); len(disk.did) > 0 {
			t.Errorf("%s: while the replica is in the image: %v", name, disk.did)
		}
		change(img)
		img.Index++
		r.replicas.reconcile(t.Context(), img)
		r.replicas.reconcile(t.Context(), img)
		if want := []string{"save", "topics/t/0.7"}; !slices.Equal(disk.did, want) {
			t.Errorf("%s: the node did %v, want %v", name, disk.did, want)
		}
	}
}
