package checks

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// instant is a clock.Scheduler with which the checks read the store without any time passing.
type instant struct {
	clock.Clock
	tasks []func()
}

func (s *instant) Go(f func()) { s.tasks = append(s.tasks, f) }

func (s *instant) WaitUntil(ready func() bool) {
	for !ready() {
		f := s.tasks[len(s.tasks)-1]
		s.tasks = slices.Delete(s.tasks, len(s.tasks)-1, len(s.tasks))
		f()
	}
}

func viewIn(s *engine.Store, f objformat.Folder, l *objformat.List) objformat.View {
	cache := objformat.NewCache(s, &instant{Clock: clock.NewSim(engine.Epoch)}, 1<<30)
	return objformat.View{Cache: cache, Folder: f, List: l}.Waiting(context.Background())
}

// fetcher returns a replica's Fetch function. Data that Fetch would download is read from the object
// store without delay.
func fetcher(s *engine.Store, p *partition.Partition) func(partition.FetchRequest) (partition.FetchResult, error) {
	t := p.Tier()
	if s == nil || !t.List().Serves() {
		return p.Fetch
	}
	v := viewIn(s, t.Folder(), t.List())
	return func(req partition.FetchRequest) (partition.FetchResult, error) {
		if req.Offset >= t.LocalStart() {
			return p.Fetch(req)
		}
		got, err := v.Read(req.Offset, req.MaxBytes, false)
		return partition.FetchResult{Records: got.Bytes, Aborted: got.Aborted}, err
	}
}

// ReadTiers returns the whole log of a replica, local and tiered. s is the cluster's object store, or
// nil.
func ReadTiers(s *engine.Store, p *partition.Partition) ([]byte, error) {
	return readWith(fetcher(s, p), p.LogStart(), p.HighWatermark())
}

// Bucket checks the contents of a cluster's object store.
type Bucket struct {
	w       *Model
	store   *engine.Store
	named   map[string][]string // the object keys in each object list that was read, by the list's key
	checked map[string]bool     // the keys of the manifests that checkMoments has read
	// Ordered has, by backup name, each partition's AckedEnd just before a client requested that backup.
	Ordered map[string]map[*Partition]int64
}

// NewBucket begins to check the store of a cluster.
func NewBucket(w *Model) *Bucket {
	return &Bucket{w: w, store: w.Config.Store, named: map[string][]string{}, checked: map[string]bool{}, Ordered: map[string]map[*Partition]int64{}}
}

// needed returns the partition's object lists whose objects must exist: the newest list in the store, any newer list
// that a replica has applied, and the pins of backups. keys has a name for each list, which is its object key if it is
// in the store. If all is true, pins that no manifest names are included.
func (b *Bucket) needed(t *metadata.Topic, p *metadata.Partition, all bool) (keys []string, lists []objformat.List) {
	ctx, f := context.Background(), objformat.FolderOf(t.ID, p.Index)
	newest, _ := objformat.Highest(ctx, b.store, f.Key(objformat.Lists))
	if newest > 0 {
		keys = append(keys, f.Key(objformat.Lists+objformat.Numbered(newest)))
	}
	backups, _, _ := objformat.ListBackups(ctx, b.store)
	pins, _ := objstore.Names(ctx, b.store, f.Key(objformat.Pins))
	for _, x := range backups {
		m, _ := objformat.Get[objformat.Manifest](ctx, b.store, x.Key(objformat.Done))
		for _, saved := range m.Topics {
			if saved.ID == t.ID && saved.Partitions[p.Index].Name != "" {
				keys = append(keys, f.Key(saved.Partitions[p.Index].Name))
			}
		}
		for _, name := range pins {
			if all && strings.HasPrefix(name, x.ID()+".") {
				keys = append(keys, f.Key(objformat.Pins+name))
			}
		}
	}
	for _, key := range keys {
		saved, err := objformat.Get[objformat.Saved](ctx, b.store, key)
		if lists = append(lists, saved.List); err != nil {
			b.w.Fail("%s: %v", key, err)
		}
	}
	for _, n := range b.w.Members {
		if n.Up() && n.Process.Core != nil {
			if v, ok := n.Process.Core.Partitions().Group(p.Group); ok && v.Tier().List().Version > newest {
				keys, lists = append(keys, fmt.Sprintf("%s, version %x", f, v.Tier().List().Version)), append(lists, *v.Tier().List())
			}
		}
	}
	return keys, lists
}

// each calls f with the partitions that clients write to.
func (b *Bucket) each(f func(*Partition, *metadata.Topic, *metadata.Partition)) {
	img := b.w.LatestImage()
	for _, p := range slices.Concat(b.w.Partitions, b.w.Transactions.Partitions) {
		if img != nil && img.Topics.At(p.Topic) != nil && b.w.Failed == nil {
			f(p, img.Topics.At(p.Topic), img.Topics.At(p.Topic).Partitions[p.Index])
		}
	}
}

// Check checks that no needed object is missing, that each object list of a compacted log is complete,
// and that each backup is point-in-time consistent.
func (b *Bucket) Check() {
	b.checkMoments()
	b.each(func(p *Partition, t *metadata.Topic, part *metadata.Partition) {
		keys, lists := b.needed(t, part, false)
		for i, key := range keys {
			if b.named[key] == nil || b.w.Healed { // After healing, read each list again.
				b.read(p, key, viewIn(b.store, objformat.FolderOf(t.ID, p.Index), &lists[i]))
			}
			for _, object := range b.named[key] {
				if b.store.Objects[object] == nil {
					b.w.Fail("%s: %s lacks %s", p, key, object)
				}
			}
		}
	})
}

func (b *Bucket) read(p *Partition, key string, v objformat.View) {
	var raw []byte
	b.named[key] = nil
	err := v.Each(func(o objformat.Object) error {
		object := v.Folder.Key(o.Name())
		data, err := b.store.Get(context.Background(), object, 0, o.Bytes)
		if b.named[key] = append(b.named[key], object); p.Compacted != nil {
			raw = append(raw, data...)
		}
		return err
	})
	if err != nil {
		b.w.Fail("%s: %s: %v", p, key, err)
	} else if p.Compacted != nil {
		b.w.auditCopy(p, v.List.Start, v.List.End, raw, key)
	}
}

// Garbage returns the key of an unreferenced object, or "".
func (b *Bucket) Garbage() (key string) {
	b.each(func(p *Partition, t *metadata.Topic, part *metadata.Partition) {
		_, lists := b.needed(t, part, true)
		v := viewIn(b.store, objformat.FolderOf(t.ID, p.Index), nil)
		for _, kind := range []string{objformat.Records, objformat.Pages} {
			names, _ := objstore.Names(context.Background(), b.store, v.Folder.Key(kind))
			for _, name := range names {
				o, _ := objformat.ParseName(kind + name)
				if key == "" && !slices.ContainsFunc(lists, func(l objformat.List) bool {
					v.List = &l
					named, err := v.Names(o)
					return named || err != nil
				}) {
					key = v.Folder.Key(kind + name)
				}
			}
		}
	})
	return key
}

// auditCopy checks that a copy of a compacted log has the state of each key as of its end.
func (w *Model) auditCopy(p *Partition, start, end int64, raw []byte, where string) {
	seen, last := map[string]int64{}, map[string]placedRecord{}
	_ = record.Each(raw, func(_ record.Header, batch []byte) error {
		w.checkCompactedBatch(p, batch, where, func(offset int64, r *keyedRecord) {
			if offset >= start {
				seen[r.key] = offset
			}
		})
		return nil
	})
	for _, b := range p.batches {
		for i, r := range b.keyed {
			if at := b.offset + int64(i); b.offset >= 0 && at >= start && at < end && at >= last[r.key].offset {
				last[r.key] = placedRecord{at, b}
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(last)) {
		want := last[key]
		if at, there := seen[key]; there && at != want.offset || !there && want.record().value != nil && !p.Compacted.mayFollow(key) {
			w.Fail("%s, %s: of the offsets [%d, %d), the last record of %s is at %d, and the copy's at %d (there: %v)",
				p, where, start, end, key, want.offset, at, there)
		}
	}
	w.Counts["copies of compacted logs read completely"]++
}

// modelOf returns the model of a partition, or nil if clients do not write to it.
func (b *Bucket) modelOf(topic string, index int32) *Partition {
	for _, p := range slices.Concat(b.w.Partitions, b.w.Transactions.Partitions) {
		if p.Topic == topic && p.Index == index {
			return p
		}
	}
	return nil
}

// CheckRestored compares the partition leaders of a restored cluster with the model of the original cluster. s is the
// restored cluster's object store. from names the backup, which is in the store origin.
func (b *Bucket) CheckRestored(s *engine.Store, leaders []*partition.Partition, origin *engine.Store, from string) {
	var backup *moment
	if from != objformat.Newest {
		backup = b.readMoment(origin, from)
		backup.check()
	}
	for _, v := range leaders {
		p := b.modelOf(v.Topic(), v.Index())
		if p == nil || b.w.Failed != nil {
			continue
		}
		b.checkRestored(p, s, v, from)
		if backup != nil {
			backup.checkRestored(p, s, v)
		}
	}
}

// restoredEnd returns the end of a restored partition without the offsets that the restore has skipped.
func restoredEnd(v *partition.Partition) int64 { return v.HighWatermark() % metadata.RestoreGap }

// withoutGap removes the batches that fill a restore's gap from end on. A read returns them if they share a segment
// with records.
func withoutGap(raw []byte, end int64) (kept []byte, err error) {
	err = record.Each(raw, func(h record.Header, batch []byte) error {
		if !h.IsFiller() || h.BaseOffset < end {
			kept = append(kept, batch...)
		}
		return nil
	})
	return kept, err
}

func (b *Bucket) checkRestored(p *Partition, s *engine.Store, v *partition.Partition, from string) {
	w, where := b.w, "restored from "+from
	start, hw := v.LogStart(), restoredEnd(v)
	if hw == v.HighWatermark() && !metadata.IsInternal(p.Topic) && p.Topic != metadata.SchemasTopic {
		w.Fail("%s, %s: new records would get the lost offsets from %d on", p, where, hw)
	}
	start = min(start, hw)
	for _, g := range w.raftGroups {
		if g.part == p && v.Leading() <= g.latest {
			w.Fail("%s, %s: its term is %d, and was %d", p, where, v.Leading(), g.latest)
		}
	}

	raw, err := readWith(fetcher(s, v), start, hw)
	if err == nil {
		raw, err = withoutGap(raw, hw)
	}
	switch {
	case err != nil, hw < b.Ordered[from][p], v.LastStable() != v.HighWatermark(), w.Rules.RetainedBytes <= 0 && start > p.RequestedStart:
		w.Fail("%s, %s: it has [%d, %d), is stable up to %d, and %d were acknowledged before (%v)", p, where, start, hw, v.LastStable(), b.Ordered[from][p], err)
	case p.Topic == TransactionTopic:
		if from == objformat.Newest { // A backup aborts transactions that committed after its point in time.
			b.checkRestoredTransactions(p, s, v, where)
		}
	case p.Compacted != nil:
		w.auditCopy(p, start, hw, raw, where)
	default:
		if end, ok := w.CheckRecords(p, start, raw, where); ok && end != hw {
			w.Fail("%s, %s: its records end at %d of %d", p, where, end, hw)
		}
	}
	w.Counts["offsets restored"] += int(hw - start)
}

// checkRestoredTransactions checks that readers get the committed batches, and no others.
func (b *Bucket) checkRestoredTransactions(p *Partition, s *engine.Store, v *partition.Partition, where string) {
	txns := b.w.Transactions
	got := txns.readCommitted(p, s, v, where)
	raw, _ := ReadTiers(s, v)
	_ = record.Each(raw, func(h record.Header, batch []byte) error {
		if h.IsControl() || h.IsFiller() {
			return nil
		}
		if x, err := txns.batch(p, batch, where); err != nil || x.of.outcome == committed && !slices.Contains(got, x) {
			b.w.Fail("%s, %s: readers do not get the committed batch at %d (%v)", p, where, h.BaseOffset, err)
		}
		return nil
	})
}
