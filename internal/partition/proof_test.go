package partition

import (
	"bytes"
	"hash/crc32"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// repairAll lets the cluster compare and repair until the node has no damage.
func (c *cluster) repairAll(nd *node) {
	c.t.Helper()
	for range 100 {
		c.advance(time.Second)
		if !nd.p.health.Ineligible() {
			break
		}
	}
	if d := nd.p.Damage(); len(d) > 0 {
		c.t.Fatalf("node %d: still %+v", nd.id, d)
	}
	c.agree()
}

// Two batches are changed on a follower's disk, with their CRCs. The leader's scrubber finds
// that. The follower serves nothing until it has fetched the group's records.
func TestForgedRecordsOfAFollowerAreFoundAndReplaced(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.fillAll(60)
	c.flushAll()
	bad := c.nodes[2]
	bad.forge(30)
	bad.forge(99)
	bad.scrub()
	if bad.p.health.Ineligible() {
		t.Fatal("the change can be seen in the bytes: the test tests nothing")
	}
	c.drop = noChunks
	c.leader.scrub()
	c.settle()
	d := bad.p.Damage()
	if len(d) == 0 || !d[0].Diverged || d[0].From > 30 || d[0].To <= 30 || !bad.unfit {
		t.Fatalf("damage %+v, unfit %v", d, bad.unfit)
	}
	if _, err := bad.p.Fetch(FetchRequest{Offset: 150, MaxBytes: 100, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Follower: true}); err == nil {
		t.Fatal("a diverged replica serves")
	}
	c.drop = nil
	c.repairAll(bad)
	if c.nodes[0].p.health.Ineligible() || c.nodes[1].p.health.Ineligible() {
		t.Fatal("a sound replica was condemned")
	}
}

// The scrubber's comparisons fill the list while a search reads. The stretch that the search has
// read is then compared later, and does not count as equal.
func TestASearchLeavesNothingOut(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.fillAll(60)
	c.flushAll()
	bad, p := c.nodes[2], c.leader.p
	bad.forge(10)
	c.settle()
	var scrubbed segment.Scrubbed // a batch behind the changed one
	if err := record.Each(c.leader.from(0), func(h record.Header, _ []byte) error {
		if h.BaseOffset <= 60 {
			scrubbed = segment.Scrubbed{From: h.BaseOffset, To: h.LastOffset() + 1, Sum: record.Sum(h)}
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	differs := integrity.Message{Kind: integrity.PointDiffers, To: p.HighWatermark()}
	p.Receive(transport.Envelope{Kind: transport.KindProof, Body: differs.Encode()}, c.peer(0, 2)) // begins a search
	crowded := false
	c.leader.fs.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op != vfs.OpRead || crowded {
			return
		}
		crowded = true
		for range 20 { // more than are compared at a time
			p.checker.Scrubbed(&scrubbed)
		}
	})
	c.drop = noChunks
	c.settle()
	c.leader.fs.SetHook(nil)
	if d := bad.p.Damage(); !crowded || len(d) == 0 || d[0].From > 10 || d[0].To <= 10 {
		t.Fatalf("crowded %v, damage %+v", crowded, d)
	}
}

// A step of the scrubber does not block the closing of a partition or the installation of a
// snapshot for ever. The step must not acquire the store's generation twice, because the second
// time would wait behind the writer, and the writer for the first.
func TestAScrubDoesNotWaitForWhoWaitsForIt(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.fillAll(60)
	c.flushAll()
	p := c.leader.p
	var others sync.WaitGroup
	c.leader.fs.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op != vfs.OpRead {
			return
		}
		c.leader.fs.SetHook(nil)
		others.Go(func() {
			p.store.Install(1<<63, nil) // there is none for that index
		})
		for passed := true; passed; { // until it waits, and a reader behind it
			got := make(chan struct{})
			others.Go(func() {
				p.store.Acquire()
				p.store.Release()
				close(got)
			})
			select {
			case <-got:
			case <-time.After(100 * time.Millisecond):
				passed = false
			}
		}
	})
	ended := make(chan error, 1)
	go func() {
		_, err := p.Scrub().Step(256 << 10)
		ended <- err
	}()
	select {
	case err := <-ended:
		if err != nil {
			t.Fatal(err)
		}
	case <-time.After(patience):
		panic("the scrubber is stuck, and so is whoever waits for the files")
	}
	others.Wait()
}

// The manager takes no lock of a partition while it holds its own: the prover sends messages and
// schedules work with its lock held.
func TestTheScheduleWaitsForNoPartition(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.fillAll(10)
	p, m := c.leader.p, c.leader.m
	p.checker.TellFollowers()
	c.fillAll(1) // there is something to tell again
	sent := false
	c.drop = func(env transport.Envelope) int {
		if sent || env.Kind != transport.KindProof {
			return 1
		}
		sent = true
		polled := make(chan bool, 1)
		go func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.poll(c.clk.Now().Add(m.cfg.Limits.ProofInterval))
			polled <- p.scheduled.tasks&taskProof != 0
		}()
		select {
		case due := <-polled:
			if !due {
				t.Error("nothing is due: the test tests nothing")
			}
		case <-time.After(patience):
			t.Error("the schedule waits for a partition, which waits for the schedule")
		}
		return 1
	}
	m.enqueue(p, taskProof)
	c.settle()
	if !sent {
		t.Error("the followers are told nothing: the test tests nothing")
	}
}

// The leader's records are wrong. The majority of followers decides that, and the leader gives up
// the leadership.
func TestForgedRecordsOfTheLeaderAreItsOwnTrouble(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.fillAll(60)
	c.flushAll()
	bad := c.leader
	bad.forge(30)
	bad.scrub()
	c.settle()
	if !bad.p.health.Diverged() || !bad.unfit || c.nodes[1].p.health.Ineligible() || c.nodes[2].p.health.Ineligible() {
		t.Fatalf("diverged %v, unfit %v", bad.p.health.Diverged(), bad.unfit)
	}
	if _, err := bad.p.Fetch(FetchRequest{Offset: 0, MaxBytes: 100, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1}); err == nil {
		t.Fatal("a diverged leader serves")
	}
	if !bad.stepsDown { // a transfer fails if the followers' nodes are drained
		t.Fatal("a diverged leader waits for another leader, and does not step down")
	}
	c.elect(1, false)
	c.flow()
	c.repairAll(bad)
}

// With two replicas nothing tells which one is right, and the leader is believed. With three, one
// of them silent, nothing is decided.
func TestWithoutAMajority(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.fillAll(40)
	c.flushAll()
	c.nodes[1].forge(30)
	c.leader.scrub()
	c.settle()
	if c.nodes[1].m.Health().Found == 0 {
		t.Fatal("the follower goes on with other records than the leader's")
	}
	c.repairAll(c.nodes[1])

	c = newCluster(t, 3, nil)
	c.elect(0, false)
	c.fillAll(40)
	c.flushAll()
	c.nodes[1].forge(30)
	down := c.nodes[2]
	down.down(1, true)
	c.leader.scrub()
	c.advance(30 * time.Second)
	if c.nodes[1].p.health.Ineligible() || c.leader.p.health.Ineligible() {
		t.Fatal("somebody was condemned by one against one")
	}
	down.open()
	down.apply()
	c.leader.scrub()
	c.settle()
	if c.nodes[1].m.Health().Found == 0 {
		t.Fatal("the majority does not condemn")
	}
	c.repairAll(c.nodes[1])
}

// A replica applies something other than the leader, as after a memory error. The next comparison
// of applied sums differs, and the search finds the offsets, without any scrub.
func TestApplyingSomethingElseIsFoundAtOnce(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.fillAll(30)
	bad := c.nodes[1]
	c.fill(1)
	last := len(c.log) - 1
	sound := c.log[last].Data
	wrong := append([]byte(nil), sound...)
	wrong[len(wrong)-2] ^= 0x20
	sum := crc32.Checksum(wrong[21:], castagnoli)
	wrong[17], wrong[18], wrong[19], wrong[20] = byte(sum>>24), byte(sum>>16), byte(sum>>8), byte(sum)
	c.log[last].Data = wrong
	bad.apply()
	c.log[last].Data = sound
	c.fillAll(10)
	c.advance(30 * time.Second)
	if h := bad.m.Health(); h.Found == 0 || h.Repaired == 0 {
		t.Fatalf("not found: %+v", h)
	}
	c.fillAll(5)
	c.advance(time.Minute)
	c.fillAll(5)
	c.advance(time.Minute)
	c.repairAll(bad) // the running sum, too, is the leader's again
	before := bad.m.Health().Unequal
	c.fillAll(5)
	c.advance(time.Minute)
	if after := bad.m.Health().Unequal; after != before {
		t.Fatalf("sums still differ: %d, then %d", before, after)
	}
}

// Sums stay comparable after restarts, snapshots and a moved log start, also between replicas that
// did not all go through these.
func TestSumsOfReplicasThatTookDifferentWaysAgree(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	for round := range 4 {
		c.fillAll(20)
		c.flushAll()
		c.nodes[1].crash(uint64(round), true)
		c.nodes[1].apply()
		c.leader.p.DeleteRecords(int64(round*30), func(int64, error) {})
		c.flow()
		c.advance(15 * time.Second)
	}
	for _, nd := range c.nodes {
		if h := nd.m.Health(); h.Unequal > 0 || h.Damaged > 0 {
			t.Fatalf("node %d: %+v", nd.id, h)
		}
	}
	if h := c.nodes[1].m.Health(); h.Compared == 0 {
		t.Fatal("nothing was compared")
	}
	c.agree()
}

func BenchmarkSumOfABatch(b *testing.B) {
	h := record.Header{BaseOffset: 1 << 40, Length: 1000, LeaderEpoch: 3, Magic: 2, CRC: 0xdeadbeef}
	var sum uint64
	for b.Loop() {
		sum += record.Sum(h)
		h.BaseOffset++
	}
	_ = sum
}

// The log starts inside a file, at a batch or inside one. The records there are compared too.
func TestForgedRecordsAtTheLogStartAreFound(t *testing.T) {
	for start := int64(1); start <= 3; start++ {
		c := newCluster(t, 3, nil)
		c.elect(0, false)
		c.fillAll(60)
		c.flushAll()
		bad := c.nodes[2]
		bad.forge(start)
		c.leader.startsAt(start)
		c.leader.scrub()
		c.advance(time.Minute)
		for _, nd := range c.nodes {
			if found := nd.m.Health().Found > 0; found != (nd == bad) {
				t.Fatalf("log start %d: node %d has found damage: %v", start, nd.id, found)
			}
		}
		if bad.unfit || !bytes.Equal(bad.from(start), c.leader.from(start)) {
			t.Errorf("log start %d: not repaired: %+v", start, bad.p.Damage())
		}
	}
}

// The leader reads many small files before the first answer comes. The last ones are compared too.
func TestForgedRecordsBehindManySmallFilesAreFound(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.fillAll(600)
	c.flushAll()
	bad, end := c.nodes[2], c.leader.p.HighWatermark()
	if n := len(c.leader.bases(0, end)); n < 12 {
		t.Fatalf("only %d files", n)
	}
	bad.forge(end - 1)
	c.leader.scrub()
	c.advance(time.Minute)
	if c.nodes[0].m.Health().Found+c.nodes[1].m.Health().Found > 0 {
		t.Error("a sound replica was condemned")
	}
	c.repairAll(bad)
}

// The leader's file is damaged below the log start, and is repaired. The records behind the log
// start are compared all the same.
func TestForgedRecordsBehindTrimmedDamageAreFound(t *testing.T) {
	const start = 9
	c := newCluster(t, 3, nil)
	c.elect(0, false)
	c.fillAll(60)
	c.flushAll()
	bad := c.nodes[2]
	bad.forge(start + 3)
	name, at := c.leader.position(3)
	c.leader.startsAt(start)
	if err := c.leader.fs.FlipBit(name, at+record.BatchOverhead+3, 3); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		c.leader.scrub()
		c.advance(time.Minute)
	}
	if bad.m.Health().Found == 0 || bad.unfit || !bytes.Equal(bad.from(start), c.leader.from(start)) {
		t.Errorf("not repaired: %+v", bad.m.Health())
	}
	if c.nodes[0].m.Health().Found > 1 || c.nodes[1].m.Health().Found > 0 {
		t.Error("a sound replica was condemned")
	}
}

// The scrubber reads more than fits into the queue before the followers answer. It waits for them,
// but not for long if they stay silent.
func TestAFastScrubberLeavesNothingOut(t *testing.T) {
	long.OneThread(t)
	long.Test(t)
	c := newCluster(t, 3, func(c *cluster) {
		c.cfg.Segment.SegmentBytes, c.limits.DeltaChunkBytes = 16<<20, 1<<20
	})
	c.elect(0, false)
	for value := strings.Repeat("v", 256<<10); c.leader.p.HighWatermark() < 280; c.flow() {
		c.send(batchSpec{value: value})
	}
	c.flushAll()
	bad := c.nodes[2]
	bad.forge(279)
	pass := func() (took time.Duration) {
		for s := c.leader.p.Scrub(); took < time.Minute; {
			out, err := s.Step(256 << 10)
			if out.Done {
				break
			}
			if err != nil {
				c.advance(100 * time.Millisecond)
				took += 100 * time.Millisecond
			}
		}
		return took
	}
	c.drop = nothing
	if took := pass(); took > 5*time.Second {
		t.Errorf("silent followers have held up the pass for %v", took)
	}
	c.drop = nil
	c.advance(time.Minute)
	pass()
	c.advance(time.Minute)
	if h := bad.m.Health(); h.Found == 0 || h.Repaired == 0 {
		t.Errorf("not repaired: %+v", h)
	}
}
