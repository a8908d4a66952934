package checks

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// AbortedTransaction is an entry in the list of aborted transactions of a read_committed fetch response.
type AbortedTransaction struct{ Producer, First int64 }

// Read checks whole batches that a reader of committed records was given. It drops those of aborted
// transactions as Kafka's consumer does, and calls each with the others. It returns the offset
// after the last batch.
func (s *Transactions) Read(p *Partition, raw []byte, list []AbortedTransaction, where string, each func(b *TaggedBatch)) (end int64, ok bool) {
	end, skipped, err := EachVisible(raw, list, func(_ record.Header, batch []byte) error {
		b, err := s.batch(p, batch, where)
		if err == nil {
			b.of.shown = true
			b.of.check("it is read by " + where)
			each(b)
		}
		return err
	})
	s.w.Counts["batches of aborted transactions skipped"] += skipped
	if err != nil {
		s.w.Fail("%s, %s: %v", p, where, err)
	}
	return end, s.w.Failed == nil
}

// EachVisible calls each for the batches that an application gets from a consumer with
// isolation.level=read_committed. Like Kafka's consumers it drops control batches, and those of the
// aborted transactions in the list. It returns the offset after the last batch.
func EachVisible(raw []byte, list []AbortedTransaction, each func(h record.Header, batch []byte) error) (end int64, skipped int, err error) {
	list = slices.SortedFunc(slices.Values(list), func(a, b AbortedTransaction) int { return cmp.Compare(a.First, b.First) })
	dropped := map[int64]bool{} // the producers whose current transaction is aborted
	err = record.Each(raw, func(h record.Header, batch []byte) error {
		for len(list) > 0 && list[0].First <= h.LastOffset() {
			dropped[list[0].Producer] = true
			list = list[1:]
		}
		end = h.LastOffset() + 1
		if h.Count == 0 { // Compaction has emptied it.
			return nil
		}
		if h.IsControl() {
			m, err := record.ParseMarker(batch)
			if err == nil && !m.Commit {
				delete(dropped, h.ProducerID)
			}
			return err
		}
		if dropped[h.ProducerID] {
			skipped++
			return nil
		}
		return each(h, batch)
	})
	return end, skipped, err
}

// batch returns the sent batch that matches raw, a batch from the log. raw must still have all its records.
func (s *Transactions) batch(p *Partition, raw []byte, where string) (b *TaggedBatch, err error) {
	h, err := record.Validate(raw)
	if err != nil {
		return nil, err
	}
	place := uint32(0)
	err = record.Records(raw, 1<<20, func(r record.Record) error {
		tag, ok := parseTag(r.Key)
		if place == 0 && ok && tag.tag > 0 && tag.tag <= uint64(len(s.all)) && int(tag.batch) < len(s.all[tag.tag-1].Batches) {
			b = s.all[tag.tag-1].Batches[tag.batch]
		}
		if b == nil || b.Part != p || b.Count != h.Count || tag.place != place || h.BaseSequence != b.Sequence {
			return fmt.Errorf("nobody has sent the batch at offset %d: %+v", h.BaseOffset, h)
		}
		place++
		return nil
	})
	if err == nil {
		b.at(h.BaseOffset, where)
	}
	return b, err
}

// watchStable checks the last stable offset of a replica: it does not go back, and is not above the
// high watermark.
func (v *replicaView) watchStable(w *Model, name string, n *engine.Node, p *partition.Partition) {
	stable, hw := p.LastStable(), p.HighWatermark()
	if stable < v.stable || stable > hw {
		w.Fail("%s on node %d: the last stable offset went from %d to %d, the high watermark is %d", name, n.ID, v.stable, stable, hw)
	}
	v.stable = stable
}

// AllStable returns whether every partition has a leader that serves, and no open transaction.
func (w *Model) AllStable() bool {
	img := w.LatestImage()
	if img == nil {
		return false
	}
	stable := map[uint64]bool{}
	for _, n := range w.Members {
		if !n.Up() || n.Process.Core == nil {
			continue
		}
		for _, p := range n.Process.Core.Partitions().Partitions() {
			if p.Leading() != 0 && p.LastStable() == p.HighWatermark() {
				stable[p.Group()] = true
			}
		}
	}
	return !slices.ContainsFunc(PartitionsOf(img), func(ref metadata.PartitionRef) bool { return !stable[ref.Partition.Group] })
}

// CheckTransactions reads every replica in the end. The markers in its log must agree with its list
// of aborted transactions, and with the other replicas. Every transaction must be there completely,
// or not at all.
func (w *Model) CheckTransactions() {
	s := w.Transactions
	t := w.IntactNode().Image().Topics.At(TransactionTopic)
	if t == nil || w.Failed != nil {
		return
	}
	shown, starts := map[*TaggedBatch]bool{}, map[*Partition]int64{}
	for _, p := range s.Partitions {
		for _, b := range s.checkReplicas(p, t.Partitions[p.Index]) {
			shown[b] = true
		}
		if w.Failed != nil {
			return
		}
		starts[p] = s.start(p, t.Partitions[p.Index])
	}
	for _, t := range s.all {
		in, out := 0, 0
		for _, b := range t.Batches {
			switch {
			case shown[b]:
				in++
			case b.acked && b.Offset >= starts[b.Part]: // the others were never stored, or have been deleted
				out++
			}
		}
		switch {
		case in > 0 && out > 0:
			w.Fail("%v is there in part: readers of committed records get %d of its batches, and not %d others", t, in, out)
		case t.outcome == committed && out > 0:
			w.Fail("%v was committed, and readers of committed records do not get it", t)
		}
	}
	w.Counts["transactions checked in the end"] += len(s.all)
}

// readableReplicas returns the replicas of a partition that can be read, with their nodes.
func (w *Model) readableReplicas(m *metadata.Partition) (out []*partition.Partition, nodes []int32) {
	for _, r := range m.Replicas {
		if n := w.Nodes[r.Node-1]; !n.Unrecoverable && !w.wasRemoved(m, r) {
			if v, ok := n.Process.Core.Partitions().Group(m.Group); ok && len(v.Damage()) == 0 {
				out, nodes = append(out, v), append(nodes, r.Node)
			}
		}
	}
	return out, nodes
}

// start returns the highest log start of a partition's replicas.
func (s *Transactions) start(p *Partition, m *metadata.Partition) (start int64) {
	replicas, _ := s.w.readableReplicas(m)
	for _, v := range replicas {
		start = max(start, v.LogStart())
	}
	return start
}

// checkReplicas reads all replicas of a partition, and returns the batches that readers of
// committed records get.
func (s *Transactions) checkReplicas(p *Partition, m *metadata.Partition) (first []*TaggedBatch) {
	w := s.w
	replicas, nodes := w.readableReplicas(m)
	for i, v := range replicas {
		where := fmt.Sprint("node ", nodes[i], " in the end")
		raw, err := ReadTiers(w.Config.Store, v)
		if err != nil {
			w.Fail("%s, %s: %v", p, where, err)
			return nil
		}
		byMarkers, got := s.byMarkers(p, raw, where), s.readCommitted(p, w.Config.Store, v, where)
		if w.Failed == nil && !slices.Equal(byMarkers, got) {
			w.Fail("%s, %s: by its markers %d batches are committed, and its readers get %d", p, where, len(byMarkers), len(got))
		}
		if i == 0 {
			first = got
		} else if w.Failed == nil && !slices.Equal(first, got) {
			w.Fail("%s: readers of committed records get %d batches from node %d, and %d others from node %d", p, len(first), nodes[0], len(got), nodes[i])
		}
	}
	return first
}

// readCommitted returns the batches that readers of committed records get from a replica.
func (s *Transactions) readCommitted(p *Partition, in *engine.Store, v *partition.Partition, where string) (got []*TaggedBatch) {
	fetch := fetcher(in, v)
	for at := v.LogStart(); at < v.HighWatermark() && s.w.Failed == nil; {
		res, err := fetch(partition.FetchRequest{
			Offset: at, MaxBytes: 1 + int(at*7919)%(8<<10), CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true, Follower: true,
		})
		if err != nil || len(res.Records) == 0 {
			s.w.Fail("%s, %s: reading committed records at %d of %d: %d bytes (%v)", p, where, at, v.HighWatermark(), len(res.Records), err)
			return nil
		}
		end, ok := s.Read(p, res.Records, abortedIn(&res), where, func(b *TaggedBatch) { got = append(got, b) })
		if !ok {
			return nil
		}
		at = end
	}
	return got
}

func abortedIn(res *partition.FetchResult) (list []AbortedTransaction) {
	for _, a := range res.Aborted {
		list = append(list, AbortedTransaction{a.ProducerID, a.First})
	}
	return list
}

// openInLog is a transaction of a producer in a log, whose marker has not come yet.
type openInLog struct {
	first   int64
	batches []*TaggedBatch
}

// byMarkers determines the committed batches of a log from its transaction markers alone. It also checks that each
// marker names its transaction's first offset, and that the numbers in a producer's markers increase.
func (s *Transactions) byMarkers(p *Partition, raw []byte, where string) (out []*TaggedBatch) {
	w := s.w
	open, number := map[int64]*openInLog{}, map[int64]int64{} // by producer
	committed := map[*TaggedBatch]bool{}
	var inOrder []*TaggedBatch
	var markers []record.Marker
	start := int64(-1)
	err := record.Each(raw, func(h record.Header, batch []byte) error {
		if start < 0 {
			start = h.BaseOffset
		}
		if !h.IsControl() {
			b, err := s.batch(p, batch, where)
			if open[h.ProducerID] == nil {
				open[h.ProducerID] = &openInLog{first: h.BaseOffset}
			}
			open[h.ProducerID].batches, inOrder = append(open[h.ProducerID].batches, b), append(inOrder, b)
			return err
		}
		m, err := record.ParseMarker(batch)
		if err != nil {
			return err
		}
		first := int64(-1)
		if t := open[m.ProducerID]; t != nil {
			first = t.first
			for _, b := range t.batches {
				committed[b] = m.Commit
			}
			delete(open, m.ProducerID)
		}
		if m.First != first && m.First >= start {
			return fmt.Errorf("the marker at %d ends a transaction that begins at %d, and the log has one from %d on", h.BaseOffset, m.First, first)
		}
		if m.Number <= number[m.ProducerID] {
			return fmt.Errorf("the marker at %d has number %d, and the one before it of the same producer %d", h.BaseOffset, m.Number, number[m.ProducerID])
		}
		number[m.ProducerID] = m.Number
		markers = append(markers, m)
		return nil
	})
	if err == nil && len(open) > 0 {
		err = fmt.Errorf("%d transactions are open", len(open))
	}
	// No later marker may end a transaction that begins below a marker's Stable offset.
	least := int64(math.MaxInt64)
	for _, m := range slices.Backward(markers) {
		if m.Stable > least && err == nil {
			err = fmt.Errorf("a marker says that all later ones end transactions from %d on, and one begins at %d", m.Stable, least)
		}
		if m.First >= 0 {
			least = min(least, m.First)
		}
	}
	if err != nil {
		w.Fail("%s, %s: %v", p, where, err)
		return nil
	}
	return slices.DeleteFunc(inOrder, func(b *TaggedBatch) bool { return !committed[b] })
}
