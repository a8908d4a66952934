package partition

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// mixedLog returns a cluster whose leader has applied batches of all kinds, markers and commands, in several terms. Its
// two followers have applied nothing.
func mixedLog(t *testing.T, rng *rand.Rand) *cluster {
	c, x := newTransactional(t, 3)
	var sequences [4]int32
	numbers := [4]int64{2: 1, 3: 1} // of the transactions of producers 2 and 3
	for range 150 {
		id := rng.Int64N(4)
		s := batchSpec{producer: id, seq: sequences[id], value: strings.Repeat("v", rng.IntN(400))}
		x.number = numbers[id]
		switch draw := rng.IntN(50); {
		case draw == 0:
			c.elect(0, true)
		case draw == 1:
			c.leader.p.DeleteRecords(min(1, c.leader.p.HighWatermark()), func(int64, error) {})
		case id < 2:
			c.send(s)
			c.send(batchSpec{records: 3})
			sequences[id]++
		case draw < 35:
			c.sendTxn(s)
			sequences[id]++
		default:
			c.leader.p.EndTransaction(0, Ending{ProducerID: id, Commit: draw%2 == 0, Number: numbers[id]}, func(_ int64, err error) { must(t, err) })
			numbers[id]++
		}
		c.propose(false)
		c.commit()
		c.leader.apply()
	}
	return c
}

// fetchAhead stores the batches of the entries up to an index without applying them, as an unfinished catch-up does.
func (nd *node) fetchAhead(upTo uint64) {
	g := nd.p.current()
	for _, e := range nd.c.log[:upTo-1] {
		if h, err := record.ParseHeader(Batches(e)); err == nil && h.BaseOffset == g.State().End {
			must(nd.c.t, g.Append(e.Data, extent.Location{}, false))
		}
	}
}

// summary describes the applied state, what readers see of it, and the segments.
func (nd *node) summary() []string {
	p := nd.p
	lines := []string{
		fmt.Sprintf("%q", nd.encoded()),
		fmt.Sprint(p.HighWatermark(), p.LastStable(), p.offsets.LastAbort(), p.OpenTransactions()),
	}
	for _, row := range nd.rows() {
		lines = append(lines, fmt.Sprintf("%d %+v %d %t", row.Base, row.End, row.First, row.Closed))
	}
	return lines
}

// One replica applies each entry alone. The other applies many at once, on a disk that fills up. Both crash, and replay
// entries whose batches they have already.
func TestAReplayInAnyStepsLeavesTheSameState(t *testing.T) {
	var duplicates, fullDisks, rolls, aborts int
	for seed := range uint64(40) {
		rng := newRand(seed)
		c := mixedLog(t, rng)
		single, many := c.nodes[1], c.nodes[2]
		drawBuffering(seed).set(&c.limits) // from the next start on
		many.crash(0, true)
		for many.applied < c.lastIndex() {
			upTo := min(many.applied+1+rng.Uint64N(30), c.lastIndex())
			ahead := min(many.applied+rng.Uint64N(15), c.lastIndex())
			fault := rng.IntN(6)
			for _, nd := range c.nodes[1:] {
				if fault == 0 {
					nd.fetchAhead(ahead)
					nd.flush()
				}
				if fault <= 1 {
					nd.crash(seed, seed%2 == 0)
				}
			}
			if many.p.current().State().End > many.p.HighWatermark() {
				duplicates++
			}
			for single.applied < upTo {
				must(t, single.tryApply(single.applied+1))
			}
			full := many.fs.Inject(vfs.Fault{Ops: vfs.OpWrite | vfs.OpCreate, Match: "*.log", Skip: rng.IntN(6), Err: syscall.ENOSPC})
			must(t, many.tryApply(upTo))
			fullDisks += int(full.Fired())
			full.Remove()
			if got, want := many.summary(), single.summary(); !slices.Equal(got, want) {
				t.Fatalf("seed %d, index %d:\n got %q\nwant %q", seed, upTo, got, want)
			}
			if !bytes.Equal(many.encoded(), single.encoded()) || !bytes.Equal(many.contents(), single.contents()) {
				t.Fatalf("seed %d, index %d: the producers or the records differ", seed, upTo)
			}
		}
		c.agree()
		rolls += len(many.rows()) - 1
		if many.p.offsets.LastAbort() > 0 {
			aborts++
		}
	}
	if min(duplicates, fullDisks, rolls, aborts) < 20 {
		t.Errorf("only %d replays of stored batches, %d full disks, %d rolls and %d logs with aborts", duplicates, fullDisks, rolls, aborts)
	}
}
