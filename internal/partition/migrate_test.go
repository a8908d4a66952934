package partition

import (
	"errors"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/migrate"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// withOlderRecords returns the stopped only replica of 90 records, whose checkpoint has no manifest, and the path of
// its first segment.
func withOlderRecords(t *testing.T) (*node, string) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Segment.SegmentBytes = 100 << 10 })
	c.elect(0, false)
	for range 30 {
		c.accepted(makeBatch(t, batchSpec{records: 3, value: string(make([]byte, 4000))}))
	}

	nd := c.nodes[0]
	first, _ := nd.position(0)
	c.depose(false)
	nd.stop()
	nd.cp.Local = nil
	return nd, first
}

func TestTheManifestOfAMigrationIsStoredBeforeTheReplicaStarts(t *testing.T) {
	nd, _ := withOlderRecords(t)
	var stored []byte
	nd.c.registering = func(*node, *Partition) { stored = nd.cp.Local }
	nd.open()

	m, err := manifest.Decode(stored)
	if err != nil || migrate.Needed(m) || m.End() != 90 {
		t.Fatalf("manifest %+v, %v", m, err)
	}
}

func TestAMigrationOnAFullDiskSaysWhatToDo(t *testing.T) {
	nd, first := withOlderRecords(t)
	seals := path.Dir(first) + "/*" + manifest.Seal
	full := nd.fs.Inject(vfs.Fault{Ops: vfs.OpWrite, Match: seals, Count: -1, Err: syscall.ENOSPC})
	err := nd.tryOpen()
	if !errors.Is(err, ErrStorage) || !strings.Contains(err.Error(), "the disk is full; nothing is lost") {
		t.Fatal(err)
	}

	full.Remove()
	nd.open()
	if damage := nd.p.Damage(); len(damage) > 0 || nd.p.HighWatermark() != 90 {
		t.Errorf("the log ends at %d, with the damage %v", nd.p.HighWatermark(), damage)
	}
}
