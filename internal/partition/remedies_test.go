package partition

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// abortedAt is the offset of the marker in the log of withAnAbort.
const abortedAt = 7

// withAnAbort returns a cluster whose log has an aborted transaction in its first file. The
// records at even offsets replace each other.
func withAnAbort(t *testing.T, nodes, records int, compacted bool) *cluster {
	x := &coordinator{number: 1}
	c := newCluster(t, nodes, func(c *cluster) {
		c.join, c.cfg.Compaction = x.join, Compaction{Enabled: true, DeleteRetention: 24 * time.Hour}
	})
	c.elect(0, false)
	for i := range records {
		switch i {
		case 2:
			c.sendTxn(batchSpec{producer: 5, value: "aborted"})
		case abortedAt:
			if _, err := c.end(Ending{ProducerID: 5, Number: 1, CoordinatorEpoch: 1}); err != nil {
				t.Fatal(err)
			}
		default:
			c.write(fmt.Sprint(i%2*i), fmt.Appendf(nil, "%0100d", i))
		}
		c.flow()
	}
	c.flushAll()
	if compacted {
		for _, nd := range c.nodes {
			nd.clean()
		}
		c.advance(10 * time.Second)
	}
	return c
}

// fetchCommitted fetches committed records at an offset.
func (nd *node) fetchCommitted(offset int64) error {
	_, err := nd.p.Fetch(FetchRequest{Offset: offset, MaxBytes: 1 << 10, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true, Follower: true})
	return err
}

// All replicas have lost the same batch. Each remedy of docs/data-corruption.md must make all of them sound,
// and cost no other record.
func TestRemediesForABatchThatAllReplicasHaveLost(t *testing.T) {
	long.OneThread(t)
	for _, nodes := range []int{1, 3} {
		for _, records := range []int{15, 100} {
			for _, compacted := range []bool{false, true} {
				for _, offset := range []int64{5, abortedAt} {
					for _, field := range long.Or([]int64{7}, []int64{7, 10, 64}) { // offset, length, record
						for _, remedy := range []string{"trim", "trim unnoticed", "restore"} {
							t.Run(fmt.Sprint(nodes, records, compacted, offset, field, " ", remedy), func(t *testing.T) {
								tryRemedy(withAnAbort(t, nodes, records, compacted), offset, field, remedy)
							})
						}
					}
				}
			}
		}
	}
}

func tryRemedy(c *cluster, offset, field int64, remedy string) {
	t, last := c.t, c.nodes[len(c.nodes)-1]
	want := last.values()
	name, at := last.position(offset)
	backup, err := vfs.ReadFile(last.fs, name, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	for _, nd := range c.nodes {
		if err := nd.fs.FlipBit(name, at+field, 3); err != nil {
			t.Fatal(err)
		}
		nd.crash(1, true)
	}
	c.elect(0, false)
	if remedy != "trim unnoticed" {
		for _, nd := range c.nodes {
			nd.scrub()
		}
	}
	c.advance(10 * time.Second)
	if remedy == "restore" {
		last.restore(name, backup)
	} else {
		maps.DeleteFunc(want, func(at int64, _ string) bool { return at <= offset })
		c.leader.startsAt(slices.Min(slices.Collect(maps.Keys(want))))
	}
	for range 4 {
		for _, nd := range c.nodes {
			_ = nd.fetchCommitted(nd.p.LogStart())
			nd.tryToClean()
		}
		c.advance(2 * time.Minute)
	}
	for _, nd := range c.nodes {
		if err := nd.fetchCommitted(nd.p.LogStart()); err != nil || nd.unfit {
			t.Fatalf("node %d: %v, damage: %+v", nd.id, err, nd.p.Damage())
		}
		got := nd.values()
		for at, value := range want {
			if at%2 == 1 && got[at] != value {
				t.Errorf("node %d has %q at offset %d", nd.id, got[at], at)
			}
		}
	}
}

// restore replaces a file while the node is stopped, and lets the node lead again.
func (nd *node) restore(name string, content []byte) {
	nd.down(1, true)
	if err := vfs.WriteFileAtomic(nd.fs, name, content); err != nil {
		nd.c.t.Fatal(err)
	}
	nd.open()
	nd.c.elect(nd.id, false)
	nd.c.advance(2 * time.Minute)
}

// The only replica is damaged in two files, and the operator restores the second one from a backup,
// as docs/data-corruption.md says. Its records must be served again, and the other damage must stay known.
func TestARestoredFileIsServedAgain(t *testing.T) {
	for _, compacted := range []bool{false, true} {
		c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: compacted} })
		c.elect(0, false)
		nd := c.nodes[0]
		for i := range 200 {
			c.write(fmt.Sprint(i%2*i), fmt.Appendf(nil, "%0100d", i))
		}
		c.advance(10 * time.Second)
		if compacted {
			nd.clean()
		}
		name, _ := nd.position(151)
		backup, err := vfs.ReadFile(nd.fs, name, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		nd.damageAt(5)
		lost := nd.unreadable()
		nd.damageAt(151)
		c.advance(10 * time.Second)
		nd.down(1, true)
		if err := vfs.WriteFileAtomic(nd.fs, name, backup); err != nil {
			t.Fatal(err)
		}
		nd.open()
		c.elect(0, false)
		c.advance(2 * time.Minute)
		if d := nd.p.Damage(); len(d) != 1 || d[0].From > 5 || !slices.Equal(nd.unreadable(), lost) {
			t.Errorf("compacted: %v: %+v", compacted, d)
		}
	}
}

// Both replicas have lost the same record, and the operator restores the file of one of them. That
// replica must serve the record again, and the other one must fetch it.
func TestARestoredFileRepairsTheOtherReplica(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	for i := range 60 {
		c.write(fmt.Sprint(i), fmt.Appendf(nil, "%0100d", i))
	}
	c.nodes[1].apply()
	c.flushAll()
	nd := c.nodes[0]
	name, _ := nd.position(5)
	backup, err := vfs.ReadFile(nd.fs, name, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	nd.damageAt(5)
	c.nodes[1].damageAt(5)
	c.advance(10 * time.Second)
	nd.restore(name, backup)
	for _, nd := range c.nodes {
		if d := nd.p.Damage(); len(d) > 0 {
			t.Errorf("node %d: %+v", nd.id, d)
		}
	}
}

// The operator restores a file from a backup that is older than the last compaction. That pass has
// joined later segments with the file. Their records must not pass for compacted.
func TestARestoredFileFromBeforeACompactionIsDamage(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true, Only: true} })
	c.elect(0, false)
	nd := c.nodes[0]
	for i := range 200 {
		key := "often"
		if i%20 == 0 {
			key = fmt.Sprint(i)
		}
		c.write(key, fmt.Appendf(nil, "%0100d", i))
	}
	c.advance(10 * time.Second)
	name, _ := nd.position(0)
	backup, err := vfs.ReadFile(nd.fs, name, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		nd.clean()
		c.advance(10 * time.Second)
	}
	name, _ = nd.position(0)
	if joined, _ := nd.position(60); joined != name {
		t.Fatalf("offset 60 is in %s", joined)
	}
	nd.damageAt(0)
	nd.restore(name, backup)
	nd.scrub()
	for _, at := range []int64{1, 60} { // a record that was replaced, and one that the backup lacks
		res, err := nd.p.Fetch(FetchRequest{Offset: at, MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
		if !errors.Is(err, ErrDamaged) {
			h, _ := record.ParseHeader(res.Records)
			t.Errorf("a fetch at %d gets offset %d, %v", at, h.BaseOffset, err)
		}
	}
}

// The operator trims the only replica past its damage, as docs/data-corruption.md says. The records behind
// the damaged batch must stay readable, and the next compaction must work.
func TestTrimmedDamageCostsNothingMore(t *testing.T) {
	c := newCluster(t, 1, func(c *cluster) { c.cfg.Compaction = Compaction{Enabled: true} })
	c.elect(0, false)
	nd := c.nodes[0]
	for i := range 100 {
		c.write(fmt.Sprint(i%2*i), fmt.Appendf(nil, "%0100d", i))
	}
	c.advance(10 * time.Second)
	nd.damageAt(6)
	c.advance(10 * time.Second)
	nd.startsAt(7)
	c.advance(2 * time.Minute)
	want := nd.values()
	if got := nd.unreadable(); len(got) > 0 || nd.unfit {
		t.Fatalf("%v can't be read; damage: %+v", got, nd.p.Damage())
	}
	nd.crash(1, false)
	c.elect(0, false)
	nd.scrub()
	if got := nd.values(); !maps.Equal(got, want) {
		t.Errorf("%d of %d records are left", len(got), len(want))
	}
	if nd.clean().Records == 0 {
		t.Error("compaction has removed nothing")
	}
}

// No replica can read a batch for a while, and then one of them can again. The damage must be
// forgotten without a restart, although the repair has looked for it in vain before.
func TestDamageThatIsGoneIsForgotten(t *testing.T) {
	for replicas := 1; replicas <= 2; replicas++ {
		c := overwritten(t, replicas)
		name, at := c.nodes[0].position(5)
		c.drop = nothing // until all damage is there
		for _, nd := range c.nodes {
			nd.damageAt(5)
		}
		c.drop = nil
		c.advance(3 * time.Minute)
		if err := c.nodes[0].fs.FlipBit(name, at+record.BatchOverhead+3, 3); err != nil {
			t.Fatal(err)
		}
		c.advance(3 * time.Minute)
		for _, nd := range c.nodes {
			if d := nd.p.Damage(); len(d) > 0 || nd.unfit {
				t.Errorf("node %d of %d: %+v", nd.id, replicas, d)
			}
		}
	}
}

// An only voter leads while the target of its move is down. It must serve a restored file although
// no other member answers.
func TestASilentMemberHoldsUpNoRestore(t *testing.T) {
	c := overwritten(t, 2)
	nd := c.nodes[0]
	c.nodes[1].down(1, true)
	name, _ := nd.position(5)
	backup := nd.backUp(name)
	nd.damageAt(5)
	c.advance(time.Minute)
	nd.restore(name, backup)
	if got := nd.unreadable(); len(got) > 0 || nd.unfit {
		t.Errorf("%v can't be read; damage: %+v", got, nd.p.Damage())
	}
}

// The operator trims up to the offset that the log names.
func TestTheLogNamesNoSoundRecordsAsUnreadable(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.fillAll(10)
	c.flushAll()
	var said strings.Builder
	nd := c.nodes[0]
	for _, offset := range []int64{3, 6, 21} {
		name, at := nd.position(offset)
		nd.flip(name, at+70, 1)
	}
	nd.lines = slog.NewTextHandler(&said, nil)
	nd.crash(1, true)
	c.elect(0, false)
	nd.scrub()
	if c.advance(time.Second); !strings.Contains(said.String(), "from=3 to=9 ") {
		t.Error(said.String())
	}
}
