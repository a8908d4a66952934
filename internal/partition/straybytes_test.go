package partition

import (
	"errors"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/transport"
)

// writeInto writes bytes into a file, or behind its end, as a faulty disk might.
func (nd *node) writeInto(name string, at int64, b []byte) {
	nd.c.t.Helper()
	f, err := nd.fs.OpenReadWrite(name)
	if err == nil {
		_, err = f.WriteAt(b, at)
		err = errors.Join(err, f.Sync(), f.Close())
	}
	if err != nil {
		nd.c.t.Fatal(err)
	}
}

func TestAGrownRecoveryPointIsReplaced(t *testing.T) {
	c := withGapsAndAnAbort(t)
	nd := c.nodes[0]
	name := nd.p.current().Dir() + "/recovery-point"
	nd.down(1, true)
	nd.writeInto(name, 256, []byte("\n"))
	nd.open()
	c.elect(0, false)
	c.write("key", []byte("value"))
	c.flow()
	c.flushAll()
	if info, err := nd.fs.Stat(name); err != nil || info.Size != 256 {
		t.Fatalf("no start can read the recovery point: %d bytes, %v", info.Size, err)
	}
}

func TestAGrownMarkDoesNotFailTheStart(t *testing.T) {
	c := withGapsAndAnAbort(t)
	nd := c.nodes[0]
	name := nd.p.current().Dir() + "/damage.mark"
	c.drop = func(transport.Envelope) int { return 0 }
	nd.damageAt(1)
	c.leap(time.Minute)
	c.drop = nil
	nd.down(1, true)
	nd.writeInto(name, 16<<20, []byte{0})
	nd.open()
	c.elect(0, false)
	for range 5 {
		c.leap(time.Minute)
	}
	if d := nd.p.Damage(); len(d) > 0 {
		t.Fatalf("still damaged: %+v", d)
	}
}

// With an older recovery point, the start indexes a sealed file without its damaged batches.
func TestDamageThatAStartStepsOverKeepsItsTime(t *testing.T) {
	for seed := range uint64(8) {
		c := withGapsAndAnAbort(t)
		nd := c.nodes[0]
		name, at := nd.position(27) // the file's last batch
		_, ts, err := nd.p.current().MaxTimestamp(28)
		if err != nil {
			t.Fatal(err)
		}
		nd.down(seed, false)
		nd.writeInto(name, at, make([]byte, 100))
		nd.open()
		l := nd.p.current().Log
		if offset, _, _, err := nd.p.findTime(t.Context(), ts, false); err == nil && offset != 27 {
			t.Errorf("seed %d: the lookup skips to offset %d", seed, offset)
		}
		keep := segment.Config{RetentionAge: time.Hour, RetentionBytes: -1}
		if start, _ := nd.p.health.RetentionStart(l, time.UnixMilli(ts).Add(time.Hour), keep); start > 27 {
			t.Errorf("seed %d: retention deletes the records below %d", seed, start)
		}
	}
}
