package sim

import (
	"cmp"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// Release 0.4.0 pinned a partition's object list as it was, and did not mark its backups as one moment. Here two
// transactions have ended while a third is open, so the list ends before their markers.
func TestARestoreEndsTheTransactionsWhoseMarkersWereNotSaved(t *testing.T) {
	s := newTiered(t, 2, []int32{1}, "local.retention.bytes", "0")
	s.must(s.execute(adminapi.BucketCommand{Create: "empty"}))
	s.says("State:done")
	manifest, err := objformat.ManifestOf(t.Context(), s.store, "empty")
	s.must(err)

	s.beginTransaction(1)
	s.beginTransaction(2)
	s.beginTransaction(3)
	s.endTransaction(1, false)
	s.endTransaction(2, true)
	_, p := s.leader()
	s.await("the upload", func() bool { return p.Tier().List().End == 2 })

	backup := objformat.Backup{Name: "b", Began: s.w.Clock.Now()}
	saved := p.Tier().Saved()
	saved.List.Mode = objformat.Copy
	pin := saved.Pin(objformat.PinName(backup.ID(), 1))
	for i := range manifest.Topics {
		if topic := &manifest.Topics[i]; topic.Name == "t" {
			topic.Partitions[0] = pin
			delete(topic.Configs, config.RemoteEnable)
		}
	}
	s.must(objformat.Put(t.Context(), s.store, p.Tier().Folder().Key(pin.Name), saved))
	s.must(objformat.Put(t.Context(), s.store, backup.Key(objformat.Begun), nil))
	s.must(objformat.Put(t.Context(), s.store, backup.Key(objformat.Done), manifest))
	s.says("not one moment")

	s.must(s.execute(adminapi.BucketCommand{Restore: "t", From: "b", As: "u"}))
	s.must(s.Run(3 * time.Second))
	restored := cmp.Or(s.replica(s.w.Nodes[0], "u"), s.replica(s.w.Nodes[1], "u"))
	got, err := restored.Fetch(partition.FetchRequest{
		MaxBytes: 1 << 20, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true,
	})
	if err != nil || got.LastStable != 4 || len(got.Aborted) != 1 || got.Aborted[0].ProducerID != 1 {
		t.Errorf("stable up to %d, aborted %+v (%v)", got.LastStable, got.Aborted, err)
	}
}
