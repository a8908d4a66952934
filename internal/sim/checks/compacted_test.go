package checks

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// testModel is the model of a cluster that does not run.
func testModel(t *testing.T, set Rules) *Model {
	c := engine.NewCluster(engine.Config{Seed: 1, Nodes: 3}, nil)
	t.Cleanup(c.StopAll)
	return NewModel(c, set)
}

// compactedWriter writes batches of one record to a compacted partition in which there is one key.
type compactedWriter struct {
	Sender
	rng *rand.Rand
}

func compactedPart(t *testing.T) (*Model, *Partition, *compactedWriter) {
	w := testModel(t, Rules{Keys: 1, Tombstones: time.Hour})
	p := w.AddPartition(0, 0, "compact")
	return w, p, &compactedWriter{Sender{Partition: p, Idempotent: true, ID: 1}, rand.New(rand.NewPCG(1, 1))}
}

// writeBatch puts a batch of one record into the log at an offset.
func (p *compactedWriter) writeBatch(w *Model, offset int64, tombstone bool) *Batch {
	for {
		b := w.NewBatch(&p.Sender, p.rng, 1, 20)
		p.Seq++
		if b.keyed[0].value == nil == tombstone {
			b.MayBeWritten = 1
			record.SetOffset(b.Bytes, offset, 1)
			w.Acknowledge(b, offset)
			return b
		}
		delete(p.Partition.Compacted.unplaced, b)
	}
}

func TestAuditFindsWhatCompactionMustNotDo(t *testing.T) {
	for name, c := range map[string]struct {
		last bool // is a tombstone
		left []int
		want string
	}{
		"sound":                            {left: []int{0, 1, 2}},
		"followed":                         {left: []int{2}},
		"the latest value is gone":         {left: []int{1}, want: "the latest of key0, is gone"},
		"a tombstone is gone early":        {last: true, left: []int{}, want: "before delete.retention.ms"},
		"what it had deleted is there":     {last: true, left: []int{1}, want: "before delete.retention.ms"},
		"a tombstone and what it deletes":  {last: true, left: []int{1, 2}},
		"a tombstone and nothing else":     {last: true, left: []int{2}},
		"an older one is read after a new": {left: []int{2, 0}, want: "comes a batch"},
	} {
		w, p, by := compactedPart(t)
		all := []*Batch{by.writeBatch(w, 0, false), by.writeBatch(w, 1, false), by.writeBatch(w, 2, c.last)}
		var raw []byte
		for _, i := range c.left {
			raw = append(raw, all[i].Bytes...)
		}
		w.Audit(p, 0, 3, raw, name)
		switch {
		case c.want == "" && w.Failed != nil:
			t.Errorf("%s: %s", name, w.Failed)
		case c.want != "" && (w.Failed == nil || !strings.Contains(w.Failed.Error(), c.want)):
			t.Errorf("%s: %v", name, w.Failed)
		}
	}
}

// A tombstone may be removed when delete.retention.ms has passed. What it deleted must not be there
// after that.
func TestAuditFindsWhatATombstoneHadDeleted(t *testing.T) {
	w, p, by := compactedPart(t)
	w.Rules.Tombstones = 0
	value := by.writeBatch(w, 0, false)
	by.writeBatch(w, 1, true)
	end := by.writeBatch(w, 2, false)
	_ = end
	by.writeBatch(w, 3, true)
	w.Audit(p, 0, 4, nil, "nothing is left")
	if w.Failed != nil {
		t.Fatal(w.Failed)
	}
	if w.Audit(p, 0, 4, value.Bytes, "a value is back"); w.Failed == nil || !strings.Contains(w.Failed.Error(), "what is left of the key") {
		t.Errorf("%v", w.Failed)
	}
}

// A tombstone whose outcome its producer never learnt may have been written, and removed together
// with what it deleted.
func TestAuditAllowsForATombstoneOfUnknownFate(t *testing.T) {
	for _, unclear := range []int{1, 0} {
		w, p, by := compactedPart(t)
		w.Rules.Tombstones = 0
		by.writeBatch(w, 0, false)
		for {
			b := w.NewBatch(&by.Sender, by.rng, 1, 20)
			by.Seq++
			if b.MayBeWritten = unclear; b.keyed[0].value == nil {
				break
			}
			delete(p.Compacted.unplaced, b)
		}
		if w.Audit(p, 0, 2, nil, "nothing is left"); (w.Failed == nil) != (unclear > 0) {
			t.Errorf("unclear %d: %v", unclear, w.Failed)
		}
	}
}

func TestACompactedRecordMustBeWhatWasSent(t *testing.T) {
	w, p, by := compactedPart(t)
	a, b := by.writeBatch(w, 0, false), by.writeBatch(w, 1, false)
	record.SetOffset(b.Bytes, 0, 1)
	if w.checkCompactedRecords(p, 0, b.Bytes, "moved", func(int64, *keyedRecord) {}); w.Failed == nil ||
		!strings.Contains(w.Failed.Error(), "offset 0 held batch") {
		t.Errorf("%v, and batch %d is at 0", w.Failed, a.ID)
	}
}

func TestAReassignmentMustEndWhereItWasWanted(t *testing.T) {
	for name, c := range map[string]struct {
		moves []Move
		now   []int32
		want  string
	}{
		"as wanted": {moves: []Move{{to: []int32{1, 2, 4}, known: true, accepted: true, image: 1}}, now: []int32{1, 2, 4}},
		"half way": {
			moves: []Move{{to: []int32{2, 3, 4}, known: true, accepted: true, image: 1}}, now: []int32{1, 2, 4},
			want: "the last reassignment wanted",
		},
		"the first of two": {
			moves: []Move{
				{to: []int32{1, 2, 4}, known: true, accepted: true, image: 5},
				{to: []int32{1, 2, 3}, known: true, accepted: true, from: 5, image: 9},
			},
			now: []int32{1, 2, 4}, want: "the last reassignment wanted",
		},
		"turned back": {
			moves: []Move{
				{to: []int32{1, 2, 4}, before: []int32{1, 2, 3}, known: true, accepted: true, image: 5},
				{Cancel: true, before: []int32{1, 2, 3}, known: true, accepted: true, from: 5, image: 9},
			},
			now: []int32{1, 2, 3},
		},
		"turned back half way": {
			moves: []Move{
				{to: []int32{3, 4, 5}, before: []int32{1, 2, 3}, known: true, accepted: true, image: 5},
				{Cancel: true, before: []int32{1, 2, 3}, known: true, accepted: true, from: 5, image: 9},
			},
			now: []int32{2, 3, 4}, want: "which no reassignment wanted",
		},
		"the first of two, whose answer was lost": {
			moves: []Move{
				{to: []int32{1, 2, 4}, known: true, accepted: true, from: 4, image: 12},
				{to: []int32{1, 2, 3}, known: true, accepted: true, from: 5, image: 9},
			},
			now: []int32{1, 2, 3},
		},
		"nothing to do, twice": {
			moves: []Move{
				{to: []int32{1, 2, 4}, known: true, accepted: true, from: 5, image: 5},
				{to: []int32{1, 2, 4}, known: true, accepted: true, from: 5, image: 5},
			},
			now: []int32{1, 2, 4},
		},
		"nobody knows":                           {moves: []Move{{to: []int32{1, 2, 4}, before: []int32{1, 2, 3}}}, now: []int32{1, 2, 3}},
		"nobody knows, and where it was neither": {moves: []Move{{to: []int32{1, 2, 4}}}, now: []int32{1, 2, 3}},
		"refused":                                {moves: []Move{{to: []int32{1, 2, 4}, before: []int32{1, 2, 3}, known: true}}, now: []int32{1, 2, 3}},
	} {
		w := testModel(t, Rules{})
		for i := range c.moves {
			w.moves = append(w.moves, &c.moves[i])
		}
		w.checkWanted("", 0, c.now)
		switch {
		case c.want == "" && w.Failed != nil:
			t.Errorf("%s: %s", name, w.Failed)
		case c.want != "" && (w.Failed == nil || !strings.Contains(w.Failed.Error(), c.want)):
			t.Errorf("%s: %v", name, w.Failed)
		}
	}
}
