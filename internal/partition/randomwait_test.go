package partition

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/transport"
)

// TestRandomRepairsThatWait is TestRandomCompactionDamageAndRepair with sources that supply a few
// chunks and then refuse for minutes. So repairs stop halfway, and meet further damage, trims and
// restarts. Damaged replicas are read too: they may refuse a record, but must not skip it.
func TestRandomRepairsThatWait(t *testing.T) { runSeeds(t, runWaitingRepairs) }

// waitingRepairs is a compactedRun whose sources refuse most requests.
type waitingRepairs struct {
	*compactedRun
	chunks [3]int // that each replica will still get
}

func runWaitingRepairs(t *testing.T, seed uint64) {
	s := &waitingRepairs{compactedRun: newCompactedRun(t, seed)}
	s.c.drop = s.refuse
	s.run([]operation{
		{100, (*compactedRun).write}, {10, (*compactedRun).writeInTransaction}, {16, (*compactedRun).endTransaction},
		{12, (*compactedRun).applySome}, {12, (*compactedRun).wait}, {12, (*compactedRun).compactFollower},
		{1, (*compactedRun).flipBits}, {2, (*compactedRun).loseFiles}, {1, (*compactedRun).cutFile}, {1, (*compactedRun).damageMark},
		{1, (*compactedRun).loseFile}, {1, (*compactedRun).changeOffset}, {int(seed % 3), (*compactedRun).copyFromLeader},
		{3, (*compactedRun).crash}, {3, (*compactedRun).deleteRecords}, {8, (*compactedRun).checkNoneSkipped},
		{2, func(*compactedRun) { s.c.advance(time.Minute) }},
		{8, func(*compactedRun) { s.chunks[s.rng.IntN(3)] = 1 << s.rng.IntN(7) }},
	})
}

// refuse replaces a chunk by a refusal, unless its receiver may still get some.
func (s *waitingRepairs) refuse(env transport.Envelope) (copies int) {
	if env.Kind != transport.KindDeltaChunk {
		return 1
	}
	to := int(env.To - 100)
	if s.chunks[to] > 0 {
		s.chunks[to]--
		return 1
	}
	c, err := catchup.DecodeChunk(env.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	refusal := catchup.Chunk{Status: catchup.Unavailable, Last: true, Session: c.Session, From: c.From, Start: c.Start}
	env.Body = refusal.Encode()
	s.c.net = append(s.c.net, message{to: to, from: int(env.From - 100), env: env})
	return 0
}

// compactFollower runs a whole pass, seldom on the leader. So the leader's records for one file of
// a follower fill several.
func (h *compactedRun) compactFollower() {
	nd := h.c.nodes[h.rng.IntN(3)]
	if _, ok := nd.p.CleanState(h.c.clk.Now()); ok && (nd != h.c.leader || h.rng.IntN(10) == 0) {
		h.pass(nd, 1<<20)
	}
}

// loseFiles removes up to three neighbouring files while the node is stopped, often the first ones.
func (h *compactedRun) loseFiles() {
	nd, name, _ := h.flushedFile()
	if nd == nil {
		return
	}
	bases := nd.p.current().Bases(0, 1<<40)
	bases = bases[h.rng.IntN(2)*h.rng.IntN(len(bases)):]
	bases = bases[:min(len(bases), 1+h.rng.IntN(3))]
	h.restart(nd, true, func() {
		for _, base := range bases {
			if err := nd.fs.Remove(path.Join(path.Dir(name), fmt.Sprintf("%020d.log", base))); err != nil {
				h.t.Fatal(err)
			}
		}
	})
	h.note("%d has lost the files at %v: %+v", nd.id, bases, nd.p.Damage())
}

// cutFile shortens a file while the node is stopped, often to nothing.
func (h *compactedRun) cutFile() {
	nd, name, size := h.flushedFile()
	if nd == nil {
		return
	}
	size = h.rng.Int64N(2) * h.rng.Int64N(size)
	h.restart(nd, true, func() {
		f, err := nd.fs.OpenReadWrite(name)
		if err == nil {
			err = errors.Join(f.Truncate(size), f.Sync(), f.Close())
		}
		if err != nil {
			h.t.Fatal(err)
		}
	})
	h.note("%d has %d bytes left in %s: %+v", nd.id, size, path.Base(name), nd.p.Damage())
}

// damageMark makes a follower's list of damage unreadable. Only its other files then show a loss.
func (h *compactedRun) damageMark() {
	nd := h.follower()
	if nd != nil && nd.fs.FlipBit(path.Join(nd.p.current().Dir(), "damage.mark"), 3, 3) == nil {
		h.restart(nd, true, func() {})
		h.note("%d has a damaged mark: %+v", nd.id, nd.p.Damage())
	}
}

// checkNoneSkipped reads the last committed record of each key from one replica, damaged or not.
func (h *compactedRun) checkNoneSkipped() {
	nd, seen := h.c.nodes[h.rng.IntN(3)], map[string]bool{}
	for _, r := range slices.Backward(h.records) {
		if r.aborted || seen[r.key] {
			continue
		}
		if seen[r.key] = true; r.value == "" || r.offset < h.deleted || r.offset >= nd.p.HighWatermark() {
			continue
		}
		b, _, err := nd.p.health.Read(r.offset, nd.p.HighWatermark(), 1, false, nil, nil)
		if errors.Is(err, ErrDamaged) {
			continue
		}
		if first, bad := record.ParseHeader(b); err != nil || bad != nil || first.BaseOffset > r.offset {
			h.fail("node %d skips offset %d, and goes on at %d: %v", nd.id, r.offset, first.BaseOffset, err)
		}
	}
}
