package integrity

import (
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
)

// idlePartition is a partition that has no Raft group yet and does no background work.
type idlePartition struct{ Partition }

func (idlePartition) Raft() Replica                { return nil }
func (idlePartition) WakeAll()                     {}
func (idlePartition) Schedule(Step, time.Duration) {}

func newHealth() *Health {
	node := &Node{Clock: clock.NewSim(time.Unix(0, 0))}
	return NewHealth(&Config{Node: node, Partition: idlePartition{}, Logger: slog.New(slog.DiscardHandler)})
}

// The damage that a read met turns out to be one batch, after a leader has found that the records
// around it differ from its own.
func TestReadingASegmentDoesNotClearADivergedVerdict(t *testing.T) {
	rough, diverged := Damage{From: 10, To: 11, Rough: true}, Damage{From: 5, To: 20, Diverged: true}
	for _, found := range [][]Damage{{rough, diverged}, {diverged, rough}} {
		h := newHealth()
		for _, d := range found {
			h.Report(d)
		}
		d, _ := h.firstFrom(0)
		h.settle(d, []Damage{{From: 10, To: 12}})
		if !h.Diverged() || h.Refusal() == nil {
			t.Errorf("%+v: the records are served again: %+v", found, h.Damage())
		}
		for offset := diverged.From; offset < diverged.To; offset++ {
			if d, _ := h.at(offset, maxOffset); d == nil || !d.Diverged {
				t.Errorf("%+v: offset %d has %+v", found, offset, d)
			}
		}
	}
}

// Damage that is reported while a range is read stays, whatever the reading finds.
func TestSettlingAPartLeavesTheRest(t *testing.T) {
	h := newHealth()
	h.Report(Damage{From: 10, To: 20, Rough: true})
	inspected, _ := h.firstFrom(0)
	h.Report(Damage{From: 0, To: 30, Rough: true})
	h.settle(inspected, []Damage{{From: 12, To: 14}})
	for offset := range int64(30) {
		d, _ := h.at(offset, maxOffset)
		damaged, rough := d != nil, d != nil && d.Rough
		outside := offset < 10 || offset >= 20
		if damaged != (outside || offset == 12 || offset == 13) || rough != outside {
			t.Errorf("offset %d has %+v", offset, d)
		}
	}
}

// Each offset keeps the most serious verdict that was reported for it, in whatever order the
// reports come.
func TestTheMostSeriousVerdictCounts(t *testing.T) {
	const end = 40
	rng := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		h := newHealth()
		var want [end]severity
		for range 1 + rng.IntN(8) {
			from := rng.Int64N(end)
			d := Damage{From: from, To: from + 1 + rng.Int64N(end-from), Rough: rng.IntN(2) == 0, Diverged: rng.IntN(3) == 0}
			adds := false
			for i := d.From; i < d.To; i++ {
				adds = adds || d.severity() > want[i]
				want[i] = max(want[i], d.severity())
			}
			before := h.cfg.Node.Found.Load()
			h.Report(d)
			if counted := h.cfg.Node.Found.Load() > before; counted != adds {
				t.Fatalf("%+v is new: %v, counted: %v", d, adds, counted)
			}
		}
		last := int64(0)
		for _, d := range h.Damage() {
			if d.From < last || d.From >= d.To {
				t.Fatalf("not in order: %+v", h.Damage())
			}
			last = d.To
		}
		for i := range want {
			got := severity(0)
			if d, _ := h.at(int64(i), maxOffset); d != nil {
				got = d.severity()
			}
			if got != want[i] {
				t.Fatalf("offset %d has verdict %d, want %d: %+v", i, got, want[i], h.Damage())
			}
		}
	}
}
