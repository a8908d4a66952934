package partition

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// stageResult is the outcome of a Stage.
type stageResult struct {
	n   int
	err error
}

// stage offers leader's snapshot to a follower.
func (c *cluster) stage(follower, leader int) (*raftpb.Snapshot, *stageResult) {
	c.t.Helper()
	index, term, data, err := c.nodes[leader].p.Snapshot()
	if err != nil {
		c.t.Fatal(err)
	}
	snap := &raftpb.Snapshot{Data: data, Metadata: &raftpb.SnapshotMetadata{Index: new(index), Term: new(term)}}
	r := &stageResult{}
	c.nodes[follower].p.Stage(snap, c.peer(follower, leader), func(err error) { r.n, r.err = r.n+1, err })
	return snap, r
}

// install does what multiraft does once raft has accepted the snapshot: it writes the mark to the
// log, and then installs the state.
func (nd *node) install(snap *raftpb.Snapshot) error {
	nd.mark(snap)
	if err := nd.p.Install(snap); err != nil {
		return err
	}
	nd.applied = snap.GetMetadata().GetIndex()
	return nil
}

func (nd *node) mark(snap *raftpb.Snapshot) {
	nd.syncCP(len(nd.cps)) // the mark's fsync covers what was written before it
	nd.cp = wal.Checkpoint{Index: snap.GetMetadata().GetIndex(), Term: snap.GetMetadata().GetTerm(), State: snap.Data, Local: nd.p.LocalFor(snap.GetMetadata().GetIndex())}
}

// fill commits n batches that only the leader applies. Each call has a producer of its own.
func (c *cluster) fill(n int) {
	c.filledFrom = c.leader.p.EndOffset()
	for i := range n {
		b := c.filled(c.leader.p.EndOffset())
		b.value = fmt.Sprintf("%060d", i)
		c.send(b)
		c.propose(false)
		c.commit()
		c.leader.apply()
	}
}

// filled returns the batch that the last call of fill sent for an offset.
func (c *cluster) filled(offset int64) batchSpec {
	return batchSpec{records: 3, producer: 11 + c.filledFrom, seq: int32(offset - c.filledFrom)}
}

func (c *cluster) fetched(r *stageResult) {
	c.t.Helper()
	for range 600 {
		c.settle()
		if r.n > 0 {
			break
		}
		c.advance(100 * time.Millisecond)
	}
	if r.n != 1 || r.err != nil {
		c.t.Fatalf("staging: %d answers, %v", r.n, r.err)
	}
}

// The follower fetches what it lacks, over a network that loses, duplicates and damages messages
// (docs/internals/raft.md, rule 13).
func TestDeltaCatchUp(t *testing.T) {
	for seed := range uint64(20) {
		c := newCluster(t, 2, nil)
		c.elect(0, false)
		c.fill(5)
		c.nodes[1].apply()
		c.fill(60)
		rng := newRand(seed)
		kinds := map[transport.Kind]int{}
		if seed > 0 {
			c.drop = func(env transport.Envelope) int {
				kinds[env.Kind]++
				switch rng.IntN(6) {
				case 0:
					return 0
				case 1:
					return 2
				case 2:
					if env.Kind == transport.KindDeltaChunk {
						env.Body[rng.IntN(len(env.Body))] ^= 4
					}
				}
				return 1
			}
		}
		f := c.nodes[1]
		snap, r := c.stage(1, 0)
		c.fetched(r)
		if f.p.HighWatermark() != 15 {
			t.Fatalf("staged bytes are visible: %d", f.p.HighWatermark())
		}
		c.drop = nil
		if err := f.install(snap); err != nil {
			t.Fatal(err)
		}
		if f.p.HighWatermark() != c.leader.p.HighWatermark() {
			t.Fatalf("high watermark %d", f.p.HighWatermark())
		}
		c.fill(3)
		f.apply()
		c.agree()
		c.elect(1, false) // and it may lead, duplicates and all
		again := c.send(c.filled(c.leader.p.EndOffset() - 6))
		c.flow()
		again.want(t, c.leader.p.EndOffset()-6, nil)
	}
}

func TestApplyBesideStagingComparesAndSkips(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.fill(40)
	f := c.nodes[1]
	snap, r := c.stage(1, 0)
	for i := range 2000 { // the follower's own log still yields entries while it stages
		f.m.Step()
		if len(c.net) > 0 {
			c.deliver()
		}
		c.nodes[0].m.Step()
		if i%3 == 0 && f.applied < c.lastIndex()-5 {
			if err := f.tryApply(f.applied + 1); err != nil {
				t.Fatal(err)
			}
		}
	}
	c.fetched(r)
	if err := f.install(snap); err != nil {
		t.Fatal(err)
	}
	c.agree()
}

func TestSnapshotThatRaftIgnoresLeavesTheStateAlone(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.fill(40)
	_, r := c.stage(1, 0)
	c.fetched(r)
	f := c.nodes[1]
	if f.p.HighWatermark() != 0 {
		t.Fatal("visible without Install")
	}
	f.crash(1, false)
	if f.p.HighWatermark() != 0 {
		t.Fatal("visible after a crash")
	}
	f.apply() // the log itself arrives after all
	c.agree()
}

// Each attempt is answered exactly once.
func TestNewerStageReplacesOlder(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.fill(10)
	_, first := c.stage(1, 0)
	c.nodes[1].m.Step()
	c.fill(10)
	snap, second := c.stage(1, 0)
	if first.n != 1 || !errors.Is(first.err, catchup.ErrSuperseded) {
		t.Fatalf("%+v", first)
	}
	c.fetched(second)
	if first.n != 1 {
		t.Fatal("answered twice")
	}
	if err := c.nodes[1].install(snap); err != nil {
		t.Fatal(err)
	}
	c.agree()
}

func TestStagingEndsWhenTheLeaderIsGone(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.fill(60)
	chunks := 0
	c.drop = func(env transport.Envelope) int {
		if env.Kind == transport.KindDeltaChunk {
			if chunks++; chunks > 3 {
				return 0
			}
		}
		return 1
	}
	_, r := c.stage(1, 0)
	c.settle()
	c.advance(c.nodes[1].m.cfg.Limits.StageTimeout - time.Second)
	if r.n != 0 {
		t.Fatalf("gave up early: %v", r.err)
	}
	c.advance(3 * time.Second)
	if r.n != 1 || !errors.Is(r.err, catchup.ErrNoProgress) {
		t.Fatalf("%+v", r)
	}
	if c.nodes[1].m.slots != c.nodes[1].m.cfg.Limits.Staging {
		t.Fatal("a slot is lost")
	}
	c.drop = nil
	snap, again := c.stage(1, 0) // what was fetched is not fetched again
	c.fetched(again)
	if err := c.nodes[1].install(snap); err != nil {
		t.Fatal(err)
	}
	c.agree()
}

func TestCloseEndsStaging(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.elect(0, false)
	c.fill(10)
	_, r := c.stage(1, 0)
	c.nodes[1].m.Step()
	if err := c.nodes[1].p.Close(); err != nil {
		t.Fatal(err)
	}
	if r.n != 1 || !errors.Is(r.err, multiraft.ErrStopped) {
		t.Fatalf("%+v", r)
	}
}

func TestDeltaIsRateBounded(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.limits.DeltaBytesPerSecond = 4 << 10 })
	c.elect(0, false)
	c.fill(120)
	size := c.leader.p.Size()
	start := c.clk.Now()
	_, r := c.stage(1, 0)
	c.fetched(r)
	took := c.clk.Now().Sub(start)
	if least := time.Duration(size-4<<10) * time.Second / (4 << 10) / 2; took < least {
		t.Fatalf("%d bytes in %v", size, took)
	}
}

func TestRetentionWaitsForAFollowerThatCatchesUp(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.cfg.Segment.RetentionBytes = 8 << 10 })
	c.elect(0, false)
	c.fill(150)
	p := c.leader.p
	now := c.clk.Now()
	free := p.manager.retention(p, now, &c.cfg)
	r := catchup.Request{Chunks: 1, Session: 1, From: 3, To: 6}
	p.Receive(transport.Envelope{Kind: transport.KindDeltaRequest, Body: r.Encode()}, c.peer(0, 1))
	c.settle()
	if got := p.manager.retention(p, now, &c.cfg); free <= 6 || got != 6 {
		t.Fatalf("retention at %d, without the follower %d", got, free)
	}
	c.leader.m.cfg.Limits.PinBytes = 1
	if got := p.manager.retention(p, now, &c.cfg); got != free {
		t.Fatalf("the cap does not hold: %d", got)
	}
	c.leader.m.cfg.Limits.PinBytes = 1 << 30
	if got := p.manager.retention(p, now.Add(time.Minute), &c.cfg); got != free {
		t.Fatalf("a follower gone for good pins: %d", got)
	}
}

func TestStagingSlotsAreBoundedAndPassedOn(t *testing.T) {
	c := newCluster(t, 2, func(c *cluster) { c.limits.Staging = 1 })
	c.elect(0, false)
	c.fill(10)
	f := c.nodes[1]
	other, err := f.m.add(identity{topic: "other", raftGroup: 99, self: 101, logID: 99})
	if err != nil {
		t.Fatal(err)
	}
	if !f.m.takeSlot(other) {
		t.Fatal("no slot")
	}
	_, r := c.stage(1, 0)
	c.settle()
	if r.n != 0 || f.p.current().State().End != 0 {
		t.Fatal("staged without a slot")
	}
	f.m.releaseSlot()
	c.fetched(r)
	if f.m.slots != 1 {
		t.Fatalf("%d slots", f.m.slots)
	}
}

// What a follower is sent to catch up goes into its segments before raft installs the snapshot. So
// it accepts only sound batches, of the range that it has asked for, without a gap. If anything is
// wrong with a chunk whose own CRC is right, the attempt ends and leaves nothing behind.
func TestDeltaChunksAreChecked(t *testing.T) {
	flip := func(b []byte, at int) []byte {
		b = slices.Clone(b)
		b[at] ^= 1
		return b
	}
	for _, tc := range []struct {
		name    string
		chunk   func(all []byte, sizes []int) []byte
		promise int64
	}{
		{"a record differs", func(all []byte, sizes []int) []byte { return flip(all[:sizes[0]], sizes[0]-3) }, 0},
		{"the second batch differs", func(all []byte, sizes []int) []byte { return flip(all[:sizes[0]+sizes[1]], sizes[0]+sizes[1]-3) }, 0},
		{"a batch is left out", func(all []byte, sizes []int) []byte {
			return append(slices.Clone(all[:sizes[0]]), all[sizes[0]+sizes[1]:sizes[0]+sizes[1]+sizes[2]]...)
		}, 0},
		{"fewer than promised", func(all []byte, sizes []int) []byte { return all[:sizes[0]] }, 1},
		{"half a batch at the end", func(all []byte, sizes []int) []byte { return all[:sizes[0]+sizes[1]-1] }, 0},
		{"more than was asked for", func(all []byte, _ []int) []byte { return all }, 0},
		{"later than was asked for", func(all []byte, sizes []int) []byte { return all[sizes[0] : sizes[0]+sizes[1]] }, 0},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newCluster(t, 2, nil)
			c.elect(0, false)
			c.fill(4)
			session := uint64(0)
			c.drop = func(env transport.Envelope) int { // the test speaks for the leader
				if r, err := catchup.DecodeRequest(env.Body); err == nil {
					session = r.Session
				}
				return 0
			}
			f := c.nodes[1]
			_, r := c.stage(1, 0)
			c.fill(4)
			c.settle()
			all := c.leader.from(0)
			var sizes []int
			if err := record.Each(all, func(h record.Header, _ []byte) error { sizes = append(sizes, h.Size()); return nil }); err != nil {
				t.Fatal(err)
			}
			bad := catchup.Chunk{Status: catchup.OK, Last: true, Session: session, Batches: tc.chunk(all, sizes)}
			if end, err := store.EndOffset(bad.Batches); err == nil {
				bad.End = end + tc.promise
			} else {
				bad.End = 1
			}
			f.p.Receive(transport.Envelope{Kind: transport.KindDeltaChunk, Body: bad.Encode()}, c.peer(1, 0))
			c.settle()
			if r.n != 1 || !errors.Is(r.err, catchup.ErrMalformed) {
				t.Errorf("staging: %d answers, %v", r.n, r.err)
			}
			if end := f.p.EndOffset(); end != 0 {
				t.Errorf("the follower's segments end at %d", end)
			}
			c.drop = nil
			snap, again := c.stage(1, 0)
			c.fetched(again)
			if err := f.install(snap); err != nil {
				t.Fatal(err)
			}
			c.agree()
		})
	}
}

// A follower lacks four batches. The leader's log was compacted, and has only the last of them,
// which the follower fetches (catchup.Stager). The node stops before the snapshot is installed.
// Then another node leads, which still has the entries, so that the follower gets all four from the
// Raft log.
func TestRecordsAfterAnInterruptedCatchUpCanBeRead(t *testing.T) {
	s := newSolo(t, 1, 100, wal.Limits{})
	s.write(1, 1, makeBatch(t, batchSpec{records: 3}), makeBatch(t, batchSpec{records: 3}))
	s.work()
	s.commit(3)
	s.flush()

	var lacks [][]byte
	for range 4 {
		lacks = append(lacks, makeBatch(t, batchSpec{records: 3}))
	}
	g := s.p.store.Acquire()
	last, at := bytes.Clone(lacks[3]), g.State().End+9
	record.SetOffset(last, at, 1)
	g.AllowHoles(at+3, 0)
	err := g.AppendFetched(nil, at) // a chunk without batches
	if err == nil {
		err = g.AppendFetched(last, at+3)
	}
	if err == nil {
		_, err = g.Flush()
	}
	s.p.store.Release()
	if err != nil {
		t.Fatal(err)
	}
	s.close()
	s.disk.Kill()

	s.open()
	s.write(3, 1, lacks...)
	s.work()
	s.commit(7)
	s.flush()
	s.holds("after a restart")
}

// answers counts the messages that each node is sent.
type answers map[int32]int

func (a answers) Send(to int32, _ transport.Envelope) { a[to]++ }

// A partition keeps the requests of a limited number of followers, and one of each.
func TestDeltaRequestsAreBounded(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.send(batchSpec{records: 3})
	c.flow()
	const bound = 16
	served := answers{}
	for i := range uint64(3 * bound) {
		for range 2 {
			r := catchup.Request{Chunks: 1, Session: i + 1, From: 0, To: 3}
			c.leader.p.Receive(transport.Envelope{Kind: transport.KindDeltaRequest, Body: r.Encode()}, multiraft.NewPeer(int32(i), testGroup, 100, 1000+i, served))
		}
	}
	c.settle()
	if len(served) != bound {
		t.Errorf("%d requests were kept, at most %d should be", len(served), bound)
	}
	for to, n := range served {
		if n != 1 {
			t.Errorf("node %d asked for one chunk, and got %d", to, n)
		}
	}
}

// catchUp lets a follower fetch from the leader, whose Raft log no longer reaches it.
func (nd *node) catchUp() {
	c := nd.c
	c.t.Helper()
	snap, r := c.stage(nd.id, c.leader.id)
	c.fetched(r)
	if err := nd.install(snap); err != nil {
		c.t.Fatal(err)
	}
}
