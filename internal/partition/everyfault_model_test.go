package partition

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// The fixtures of the enumerating tests. In each, three replicas have written three segments of
// three blocks of two batches, and the last block has room for one more.
const (
	plainLog     = "plain"
	endsInExtent = "extent"    // with uncommitted bytes behind the segment
	compactedLog = "compacted" // not at all, in one segment, and in two
	cleanedLog   = "cleaned"   // all have compacted, and one has removed a tombstone too
)

var tinySeals = index.Geometry{BlockBytes: 120, PageEntries: 2}

// tinyHistory has a batch for each word: a record, a tombstone, or a step of a transaction.
var tinyHistory = strings.Fields(`
	a=1   gone=1 a=2   begin  b=1 c=1
	abort gone=  begin commit d=1 c=2
	begin b=2    abort d=     e=1`)

const tinyTime = 1_700_000_000_000 // the smallest timestamp

// trial is one case of an enumerating test. Its model is the committed Raft log.
type trial struct {
	*cluster
	name  string
	start int64 // of the log
}

func newTrial(t *testing.T, fixture, name string) *trial {
	x := &trial{name: name, cluster: startCluster(t, 3, func(c *cluster) {
		c.join = (&coordinator{number: 1}).join
		c.cfg.Segment.SegmentBytes, c.limits.DeltaChunkBytes, c.limits.Seals = 510, 200, tinySeals
		drawBuffering(uint64(len(name))).set(&c.limits)
		c.cfg.Compaction.Enabled = fixture == compactedLog || fixture == cleanedLog
	})}
	var extents []*extent.File
	producer := int64(0)
	for i, word := range tinyHistory {
		if i%7 == 0 {
			x.elect(i/7, false)
		}
		if i == 12 && fixture == endsInExtent {
			extents = x.newExtents()
		}
		switch ts := tinyTime + int64(i^1); word { // times do not ascend
		case "begin":
			producer++
			x.sendTxn(batchSpec{producer: producer, ts: ts, value: fmt.Sprint(i)})
		case "abort", "commit":
			x.leader.p.EndTransaction(0, Ending{ProducerID: producer, Number: 1, Commit: word == "commit"}, func(_ int64, err error) { must(t, err) })
		default:
			key, value, _ := strings.Cut(word, "=")
			batch, err := record.NewBuilder().Add(ts, []byte(key), append([]byte(nil), value...)).Build()
			must(t, err)
			x.leader.p.Produce(batch, nil)
		}
		x.propose(false)
		x.place(extents, x.pending[0].entry)
		if x.flow(); fixture == compactedLog && (i == 6 || i == 12) {
			x.nodes[i/6].clean()
		}
	}
	x.place(extents, &raftpb.Entry{Data: makeBatch(t, batchSpec{})})
	if fixture == cleanedLog {
		for _, nd := range x.nodes {
			nd.clean()
		}
		for range 4 {
			x.leap(time.Minute)
		}
		if done := x.nodes[1].clean(); done.Tombstones == 0 {
			t.Fatalf("no tombstone was removed: %+v", done)
		}
	}
	x.flushAll()
	return x
}

// newExtents returns an extent for each node.
func (x *trial) newExtents() (list []*extent.File) {
	for _, nd := range x.nodes {
		must(x.t, nd.fs.MkdirAll("/wal"))
		pool := extent.NewPool(extent.Config{FS: nd.fs, Dir: "/wal", Clock: x.clk, Number: func() uint32 { return 1 }, TidyAfter: func(time.Duration) {}})
		f, err := pool.Take()
		must(x.t, err)
		list, nd.places = append(list, f), map[uint64]extent.Location{}
	}
	return list
}

// place writes an entry to the extents, as the write-ahead logs do.
func (x *trial) place(extents []*extent.File, e *raftpb.Entry) {
	for i, f := range extents {
		x.nodes[i].places[e.GetIndex()] = extent.Location{File: f, Off: f.Size()}
		f.Stage(e.Data)
		_, err := f.Write(extent.Direct)
		must(x.t, err)
	}
}

// finish must be deferred. It names a case that has failed.
func (x *trial) finish() {
	if x.stop(); x.t.Failed() {
		x.t.Fatal("case:", x.name)
	}
}

// tinyBatch is a batch of one record, or of none after compaction.
type tinyBatch struct {
	record.Header
	raw []byte
}

func (x *trial) parse(raw []byte) (list []tinyBatch) {
	must(x.t, record.Each(raw, func(h record.Header, b []byte) error {
		list = append(list, tinyBatch{h, b})
		return nil
	}))
	return list
}

// committed returns the model's batches, by offset.
func (x *trial) committed() []tinyBatch {
	var raw []byte
	for _, e := range x.log {
		if len(e.Data) > 0 && !state.IsCommand(e.Data) {
			raw = append(raw, e.Data...)
		}
	}
	return x.parse(raw)
}

// abortOf returns the offset of a producer's abort marker in list, or -1.
func abortOf(list []tinyBatch, producer int64) int64 {
	for _, b := range list {
		if b.IsControl() && b.Count > 0 && b.ProducerID == producer && tinyHistory[b.BaseOffset] == "abort" {
			return b.BaseOffset
		}
	}
	return -1
}

// table returns the values that a consumer of committed records keeps.
func (x *trial) table(list []tinyBatch) map[string]string {
	values := map[string]string{}
	for _, b := range list {
		if !b.IsControl() && abortOf(list, b.ProducerID) < 0 {
			must(x.t, record.Records(b.raw, 1<<10, func(r record.Record) error {
				if values[string(r.Key)] = string(r.Value); r.Value == nil {
					delete(values, string(r.Key))
				}
				return nil
			}))
		}
	}
	return values
}

// describe returns what stays the same when compaction gives a batch its delete horizon.
func (x *trial) describe(b tinyBatch) (s string) {
	must(x.t, record.Records(b.raw, 1<<10, func(r record.Record) error {
		s += fmt.Sprint(b.LeaderEpoch, b.ProducerID, r.Timestamp, r.Key, r.Value)
		return nil
	}))
	return s
}

// held returns the batches of a sound replica. They must be the model's, or a compaction of those.
func (x *trial) held(nd *node) []tinyBatch {
	list, model, compacted := x.parse(nd.contents()), x.committed(), x.cfg.Compaction.Enabled
	for _, b := range list {
		if want := model[b.BaseOffset]; !bytes.Equal(b.raw, want.raw) && (!compacted || b.Count > 0 && x.describe(b) != x.describe(want)) {
			x.t.Fatalf("node %d has another batch at offset %d", nd.id, b.BaseOffset)
		}
	}
	model = model[x.start:]
	if got, want := x.table(list), x.table(model); !maps.Equal(got, want) || !compacted && len(list) != len(model) {
		x.t.Fatalf("node %d has %d of %d batches, with %v; want %v", nd.id, len(list), len(model), got, want)
	}
	return list
}

// offsetSet has a bit for each offset.
type offsetSet uint64

func offsetsIn(from, to int64) offsetSet { return 1<<to - 1<<from }

// loss is what a replica's damage may cost.
type loss struct {
	offsets offsetSet
	aborts  bool // a seal can't be rebuilt
}

// question lets a replica lead, and asks it everything. The answers must follow from the batches
// that it held when it was sound, or be storage errors that lost allows.
func (x *trial) question(nd *node, held []tinyBatch, lost loss) {
	x.elect(nd.id, false)
	model := x.committed()
	for at := x.start; at < int64(len(model)); at++ {
		next := held[slices.IndexFunc(held, func(b tinyBatch) bool { return b.BaseOffset >= at }):]
		mayFail := lost.offsets&offsetsIn(at, next[0].BaseOffset+1) != 0
		x.fetch(ask(at), next, mayFail)
		q := ask(at)
		q.Committed, q.MaxBytes = true, 1
		x.fetch(q, next, mayFail || lost.aborts)
		x.lookUp(tinyTime+at, tinyTime+at, held, lost)
		if epoch := model[at].LeaderEpoch; int(at) == len(model)-1 || model[at+1].LeaderEpoch != epoch {
			if got, end, err := nd.p.EpochEnd(x.t.Context(), -1, epoch); got != epoch || end != at+1 || err != nil {
				x.t.Fatalf("node %d: epoch %d ends at %d, %v; want %d and %d", nd.id, got, end, err, epoch, at+1)
			}
		}
	}
	newest := slices.MaxFunc(held, func(a, b tinyBatch) int { return cmp.Compare(a.MaxTimestamp, b.MaxTimestamp) })
	x.lookUp(TimestampMax, newest.MaxTimestamp, held, lost)
}

// refused reports whether err is a storage error that may occur. The replica must be unfit then.
func (x *trial) refused(err error, mayFail bool) bool {
	return mayFail && errors.Is(err, ErrStorage) && x.leader.unfit
}

// fetch expects the first batches of next.
func (x *trial) fetch(q FetchRequest, next []tinyBatch, mayFail bool) {
	res, err := x.leader.p.Fetch(q)
	if x.refused(err, mayFail) {
		return
	}
	rest := res.Records
	for ok, i := true, 0; ok && i < len(next); i++ {
		rest, ok = bytes.CutPrefix(rest, next[i].raw)
	}
	if err != nil || len(res.Records) == 0 || len(rest) > 0 {
		x.t.Fatalf("node %d, %+v: %d of %d bytes are wrong; %v", x.leader.id, q, len(rest), len(res.Records), err)
	}
	b, listed := next[0], false
	for _, a := range res.Aborted {
		if listed = listed || a.ProducerID == b.ProducerID && a.First <= b.BaseOffset; a.Last != abortOf(next, a.ProducerID) {
			x.t.Fatalf("node %d, offset %d: %+v has no marker", x.leader.id, q.Offset, a)
		}
	}
	if q.Committed && !b.IsControl() && b.Count > 0 && listed != (abortOf(next, b.ProducerID) >= 0) {
		x.t.Fatalf("node %d, offset %d: the aborted transactions are %+v", x.leader.id, q.Offset, res.Aborted)
	}
}

// lookUp asks for a timestamp, and expects the first record from the time since on.
func (x *trial) lookUp(asked, since int64, held []tinyBatch, lost loss) {
	want := [3]int64{-1, -1, -1}
	if i := slices.IndexFunc(held, func(b tinyBatch) bool { return b.Count > 0 && b.MaxTimestamp >= since }); i >= 0 {
		want = [3]int64{held[i].BaseOffset, held[i].MaxTimestamp, int64(held[i].LeaderEpoch)}
	}
	offset, ts, epoch, err := x.leader.p.ListOffset(x.t.Context(), asked, -1, false)
	if got := [3]int64{offset, ts, int64(epoch)}; (err != nil || got != want) && !x.refused(err, lost.offsets != 0) {
		x.t.Fatalf("node %d, time %d: offset, time and epoch are %v, %v; want %v", x.leader.id, asked, got, err, want)
	}
}

// heal gives the repairs two minutes, and reports whether all replicas are fit by then.
func (x *trial) heal() bool {
	x.settle()
	for range 24 {
		if !slices.ContainsFunc(x.nodes, func(nd *node) bool { return nd.unfit }) {
			return true
		}
		x.leap(5 * time.Second)
	}
	return false
}

// wantSound waits for the repairs. Then the replicas that were hit must have no leftovers, and
// answer everything after a power cut.
func (x *trial) wantSound(hit ...*node) {
	x.heal()
	for _, nd := range x.nodes {
		if nd.unfit || nd.fenced || nd.fatal != nil {
			x.t.Fatalf("node %d has damage %+v; fenced: %v; it stops with: %v", nd.id, nd.p.Damage(), nd.fenced, nd.fatal)
		}
	}
	for _, nd := range hit {
		nd.flush()
		nd.down(0, true)
		nd.fs.CrashWith(vfs.LoseUnsynced())
		nd.open()
		nd.apply()
		numbers, err := nd.p.store.Numbers()
		if nd.scrub(); nd.unfit || len(nd.unlisted()) > 0 || len(numbers) != 1 {
			x.t.Fatalf("node %d has damage %+v, the unlisted files %v, and generations %v, %v", nd.id, nd.p.Damage(), nd.unlisted(), numbers, err)
		}
		x.question(nd, x.held(nd), loss{})
	}
}
