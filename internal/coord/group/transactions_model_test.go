package group

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// TestGroupsAgreeWithTheLogAboutTransactions runs producers that commit offsets in transactions,
// between other commits and deletions. The coordinator moves, writes fail, and their outcomes come
// late or stay unknown. The coordinators of the transactions answer late, and send markers again.
// The log is compacted as Kafka allows it. Days pass, the topic is deleted and created again, and a
// coordinator of an earlier release writes offsets without its id. It checks:
//   - The coordinator's answers are those that follow from all records that were ever committed
//     (txnModel.truth).
//   - An offset is committed only by the transaction in which the client has committed it.
//   - The end of a transaction is acknowledged only when it can be seen.
//   - Offsets expire when their time is over, and not before.
func TestGroupsAgreeWithTheLogAboutTransactions(t *testing.T) {
	long.Test(t)
	seen := map[string]int{}
	for seed := range testenv.Seeds(0, 60).All() {
		runTxnModel(t, seed, seen)
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
	for _, what := range []string{"committed", "aborted", "stable", "unstable", "late answer", "refused",
		"repeated marker", "removed by compaction", "unknown", "expired", "topic created again"} {
		if seen[what] == 0 {
			t.Errorf("no run had this: %s", what)
		}
	}
}

const txnModelPartitions = 3

var txnModelGroups = []string{"g", "h"}

// txnModel is the state of a run.
type txnModel struct {
	*world
	rnd       *rand.Rand
	seen      map[string]int
	producers []*txnClient
	answers   []func() // of transactions' coordinators, on their way
	history   []txnRecord
	last      int64           // the last offset that was committed; each is committed once
	number    map[int64]int64 // by offset: its transaction, 0 for other commits
	image     *metadata.Image // which has the topic
	deleting  int             // requests to delete offsets or groups that are not answered
}

// txnClient is a producer together with what its coordinator knows of it.
type txnClient struct {
	id, number int64
	epoch      int16
	open       bool // the transaction is ongoing
	joined     bool // and has the group's partition
	ending     bool // a marker is missing
	commit     bool
	marker     *call[struct{}] // the marker on its way
	ended      []int64         // transactions that had a marker
}

// txnRecord is a record as it was committed. A marker has no key.
type txnRecord struct {
	producer int64 // -1: not in a transaction
	group    string
	tp       record.TopicPartition
	offset   int64     // -1: a tombstone
	topic    uuid.UUID // zero: an earlier release has written it, and it may belong to any topic of the name
	until    int64     // when the offset expires, in ms since 1970
	marker   *record.Marker
}

func runTxnModel(t *testing.T, seed uint64, seen map[string]int) {
	m := &txnModel{rnd: rand.New(rand.NewPCG(seed, 2)), seen: seen, number: map[int64]int64{}, image: named("t", 1)}
	m.world = newWorld(t, 3, func(c *Config) { c.Image = func() *metadata.Image { return m.image } })
	m.log.committed, m.asked = m.record, m.verdict
	for i := range int64(3) {
		m.producers = append(m.producers, &txnClient{id: i})
	}
	for range 300 {
		m.disturb()
		for _, p := range m.producers {
			m.act(p)
		}
		m.others()
		m.check()
		m.clock.Advance(time.Duration(m.rnd.IntN(500)) * time.Millisecond)
		if t.Failed() {
			return
		}
	}
	// Without further faults every transaction ends, and all nodes agree.
	m.heal()
	for _, p := range m.producers {
		for p.open || p.ending {
			m.act(p)
		}
	}
	m.heal() // The last steps may have left answers on their way.
	m.checkEnded()
	for node := range m.nodes {
		m.move(node)
		m.checkEnded()
		m.compact()
	}
	m.clock.Advance(50 * 24 * time.Hour)
	for _, group := range txnModelGroups {
		if left := m.fetch(group); len(left) > 0 {
			t.Errorf("group %s still has offsets after 50 days: %+v", group, left)
		}
	}
}

// checkEnded is check when no transaction is open.
func (m *txnModel) checkEnded() {
	m.check()
	m.lead().Each(func(st coord.State) {
		if n := len(st.(*shard).transactions); n > 0 {
			m.t.Errorf("%d transactions have not ended", n)
		}
	})
}

// heal ends the faults.
func (m *txnModel) heal() {
	m.log.fail = nil
	m.log.release(nil)
	m.log.deliver()
	m.settle()
	for len(m.answers) > 0 {
		m.answer()
	}
}

// disturb injects a fault, or ends those that there are.
func (m *txnModel) disturb() {
	switch m.rnd.IntN(25) {
	case 0:
		m.move(m.rnd.IntN(3))
	case 1:
		m.log.hold = true
	case 2:
		m.log.slow = true
	case 3:
		m.log.fail, m.log.written = multiraft.ErrOverloaded, false
	case 4:
		m.log.fail, m.log.written = multiraft.ErrUnknownOutcome, m.rnd.IntN(2) == 0
		m.seen["unknown"]++
	case 5:
		m.compact()
	case 6, 7, 8:
		m.log.release(nil)
	case 12:
		m.clock.Advance(time.Duration(m.rnd.IntN(50)) * time.Hour)
	case 13:
		m.createAgain()
	case 14:
		m.earlierRelease()
	case 9, 10, 11:
		m.log.deliver()
	default:
		m.log.fail = nil
		m.settle()
	}
	if len(m.answers) > 0 && m.rnd.IntN(4) == 0 {
		m.answer()
	}
}

// createAgain deletes the topic, and creates another one with its name.
func (m *txnModel) createAgain() {
	old := m.image.Topics.At("t").ID
	m.image = named("t", old[0]+1)
	for _, n := range m.nodes {
		n.DropTopics(map[uuid.UUID]string{old: "t"})
	}
	m.seen["topic created again"]++
}

// earlierRelease lets a coordinator of an earlier release, which does not know topic ids, commit an
// offset before another node takes over.
func (m *txnModel) earlierRelease() {
	m.move(m.rnd.IntN(3))
	o := &offset{offset: m.newCommit(0)[0].Offset, committed: m.clock.Now().UnixMilli(), expires: -1, leaderEpoch: -1}
	if m.rnd.IntN(2) == 0 {
		o.expires = o.committed + m.rnd.Int64N(1e9)
	}
	m.log.commit(batchOf(m.t, 0, offsetRecord(txnModelGroups[m.rnd.IntN(2)], record.TopicPartition{Topic: "t",
		Partition: int32(m.rnd.IntN(txnModelPartitions))}, o)))
	m.move((m.log.leader + 1) % 3)
}

// answer delivers one of the answers on their way.
func (m *txnModel) answer() {
	i := m.rnd.IntN(len(m.answers))
	f := m.answers[i]
	m.answers = slices.Delete(m.answers, i, i+1)
	f()
}

// verdict answers for the coordinator of a transaction, often late.
func (m *txnModel) verdict(req partition.JoinRequest, done func(int64, error)) {
	p := m.producers[req.ProducerID]
	number, err := p.number, error(nil)
	if !p.open || p.epoch != req.Epoch {
		err = partition.ErrTransaction
	} else {
		p.joined = true
	}
	if m.rnd.IntN(3) > 0 {
		done(number, err)
		return
	}
	m.seen["late answer"]++
	m.answers = append(m.answers, func() { done(number, err) })
}

// act runs one step of a producer and its coordinator.
func (m *txnModel) act(p *txnClient) {
	switch {
	case p.ending:
		m.sendMarker(p)
	case !p.open:
		p.number, p.open, p.joined = p.number+1, true, false
		if m.rnd.IntN(2) == 0 {
			p.epoch++
		}
	case m.rnd.IntN(4) > 0:
		m.commitsIn(p)
	default:
		p.open, p.ending, p.commit = false, p.joined, m.rnd.IntN(2) == 0
	}
	if len(p.ended) > 0 && m.rnd.IntN(20) == 0 {
		m.seen["repeated marker"]++
		e := partition.Ending{ProducerID: p.id, Epoch: p.epoch, Commit: m.rnd.IntN(2) == 0, Number: p.ended[m.rnd.IntN(len(p.ended))]}
		m.nodes[m.rnd.IntN(3)].EndTransaction(0, e, func(error) {})
	}
}

// sendMarker sends the marker of a transaction until it is acknowledged.
func (m *txnModel) sendMarker(p *txnClient) {
	if p.marker == nil {
		p.marker = &call[struct{}]{t: m.t, what: "end"}
		c, number := p.marker, p.number
		e := partition.Ending{ProducerID: p.id, Epoch: p.epoch, Commit: p.commit, Number: number}
		m.lead().EndTransaction(0, e, func(err error) {
			c.done(struct{}{}, err)
			if err == nil {
				m.ended(p, number)
			}
		})
	}
	if p.marker.ended {
		if _, err := p.marker.get(); err == nil {
			p.ending, p.ended = false, append(p.ended, p.number)
			m.seen[map[bool]string{true: "committed", false: "aborted"}[p.commit]]++
		}
		p.marker = nil
	}
}

// ended checks the moment at which the end of a transaction is acknowledged.
func (m *txnModel) ended(p *txnClient, number int64) {
	if !slices.ContainsFunc(m.history, func(r txnRecord) bool {
		return r.marker != nil && r.marker.ProducerID == p.id && r.marker.Number == number
	}) {
		m.t.Errorf("the end of transaction %d of producer %d is acknowledged, and not in the log", number, p.id)
	}
	m.lead().Each(func(st coord.State) {
		for _, g := range st.(*shard).groups {
			for tp, all := range g.pending.byPartition {
				for _, o := range all {
					if st.(*shard).loading == nil && o.producer == p.id && m.number[o.offset.offset] <= number {
						m.t.Errorf("transaction %d of producer %d has ended, and its offset of %v is still pending", number, p.id, tp)
					}
				}
			}
		}
	})
}

func (m *txnModel) newCommit(number int64) []CommitPartition {
	m.last++
	m.number[m.last] = number
	return at("t", int32(m.rnd.IntN(txnModelPartitions)), m.last)
}

func (m *txnModel) commitsIn(p *txnClient) {
	parts := m.newCommit(p.number)
	req := inTxn(parts, func(r *TxnCommitRequest) {
		r.Group, r.ProducerID, r.Epoch = txnModelGroups[m.rnd.IntN(2)], p.id, p.epoch
	})
	m.lead().CommitTransactional(req, func(each []error, err error) { m.answered(parts, each, err) })
}

// answered checks the answer to a commit.
func (m *txnModel) answered(parts []CommitPartition, each []error, err error) {
	switch {
	case err == nil && each[0] == nil:
		if !slices.ContainsFunc(m.history, func(r txnRecord) bool { return r.offset == parts[0].Offset }) {
			m.t.Errorf("offset %d is acknowledged, and not in the log", parts[0].Offset)
		}
	case err == nil && errors.Is(each[0], partition.ErrTransaction), errors.Is(err, partition.ErrTransaction):
		m.seen["refused"]++
	}
}

// others commits and deletes offsets without a transaction.
func (m *txnModel) others() {
	group := txnModelGroups[m.rnd.IntN(2)]
	switch m.rnd.IntN(8) {
	case 0, 1:
		parts, retention := m.newCommit(0), int64(-1)
		if m.rnd.IntN(3) == 0 {
			retention = m.rnd.Int64N(2e9)
		}
		m.lead().Commit(CommitRequest{Group: group, Generation: -1, RetentionMs: retention, Partitions: parts},
			func(each []error, err error) { m.answered(parts, each, err) })
	case 2:
		m.deleting++
		m.lead().DeleteOffsets(group, []record.TopicPartition{{Topic: "t",
			Partition: int32(m.rnd.IntN(txnModelPartitions))}}, func([]error, error) { m.deleting-- })
	case 3:
		if m.rnd.IntN(4) == 0 {
			m.deleting++
			m.lead().Delete(group, func(error) { m.deleting-- })
		}
	}
}

// record adds a committed batch to the history.
func (m *txnModel) record(batch []byte) {
	h, err := record.ParseHeader(batch)
	if err != nil {
		m.t.Fatal(err)
	}
	if h.IsControl() {
		marker, err := record.ParseMarker(batch)
		if err != nil {
			m.t.Fatal(err)
		}
		for i := len(m.history) - 1; i >= 0 && (m.history[i].marker == nil || m.history[i].marker.ProducerID != marker.ProducerID); i-- {
			if r := m.history[i]; r.producer == marker.ProducerID && m.number[r.offset] != marker.Number {
				m.t.Errorf("offset %d of transaction %d is committed by the end of %d", r.offset, m.number[r.offset], marker.Number)
			}
		}
		m.history = append(m.history, txnRecord{producer: -1, offset: -1, marker: &marker})
		return
	}
	err = record.Records(batch, 1<<20, func(r record.Record) error {
		if bytes.HasPrefix(r.Key, groupKey("")[:2]) {
			return nil // The model is about offsets, and this is the record of a dormant group.
		}

		var k kmsg.OffsetCommitKey
		if err := k.ReadFrom(r.Key); err != nil {
			return err
		}
		out := txnRecord{producer: h.ProducerID, group: k.Group, tp: record.TopicPartition{Topic: k.Topic, Partition: k.Partition}, offset: -1}
		if r.Value != nil {
			var v kmsg.OffsetCommitValue
			if err := v.ReadFrom(r.Value); err != nil {
				return err
			}
			out.offset, out.topic, out.until = v.Offset, v.TopicID, v.CommitTimestamp+DefaultSettings().OffsetsRetention.Milliseconds()
			if v.Version == 1 {
				out.until = v.ExpireTimestamp
				copy(out.topic[:], r.Value[len(v.AppendTo(nil)):])
			}
		} else {
			m.mayGo(k.Group, k.Partition)
		}
		m.history = append(m.history, out)
		return nil
	})
	if err != nil {
		m.t.Fatal(err)
	}
}

// mayGo checks that an offset which is being deleted was to be deleted, or has expired.
func (m *txnModel) mayGo(group string, p int32) {
	last, unstable := m.truth(group, p)
	switch {
	case last.offset < 0 || m.deleting > 0 || last.topic != m.image.Topics.At("t").ID: // it need not expire
	case unstable || m.clock.Now().UnixMilli() < last.until:
		m.t.Errorf("offset %d of partition %d of group %s is gone, and expires in %d ms", last.offset, p, group, last.until-m.clock.Now().UnixMilli())
	default:
		m.seen["expired"]++
	}
}

// truth returns what the history says of a group's partition: the last record that is not in an
// open or an aborted transaction, and whether there is a record of an open one after the last
// tombstone.
func (m *txnModel) truth(group string, p int32) (last txnRecord, unstable bool) {
	last.offset = -1
	known, deleted := false, false
	commits := map[int64]bool{} // by producer: how its next transaction ends
	for _, r := range slices.Backward(m.history) {
		if r.marker != nil {
			commits[r.marker.ProducerID] = r.marker.Commit
			continue
		}
		if r.group != group || r.tp.Partition != p {
			continue
		}
		commit, ended := commits[r.producer]
		if r.producer >= 0 && !ended {
			unstable = unstable || !deleted
			continue
		}
		if r.producer < 0 || commit {
			if !known {
				last, known = r, true
			}
			deleted = deleted || r.offset < 0
		}
	}
	return last, unstable
}

// check compares the answers of the coordinator with the truth.
func (m *txnModel) check() {
	m.checkMemory()
	for _, group := range txnModelGroups {
		for p := range int32(txnModelPartitions) {
			last, unstable := m.truth(group, p)
			truth := last.offset
			if last.topic != m.image.Topics.At("t").ID && last.topic != (uuid.UUID{}) {
				truth = -1
			}
			for _, stable := range []bool{true, false} {
				c := &call[[]FetchedOffset]{t: m.t, what: "fetch"}
				m.lead().Fetch(FetchRequest{Group: group, Epoch: -1, Partitions: []record.TopicPartition{{Topic: "t",
					Partition: p}}, RequireStable: stable}, c.done)
				if !c.ended || c.err != nil {
					continue
				}
				got := fmt.Sprint(c.value[0].Offset, errors.Is(c.value[0].Err, ErrUnstable))
				want := fmt.Sprint(truth, false)
				if unstable && stable {
					want = fmt.Sprint(-1, true)
				}
				if got != want && (last.topic != (uuid.UUID{}) || got != fmt.Sprint(-1, false)) {
					m.t.Errorf("partition %d of group %s: %s, want %s", p, group, got, want)
				}
			}
			m.seen[map[bool]string{true: "unstable", false: "stable"}[unstable]]++
		}
	}
}

// compact compacts the log up to the first record of an open transaction, or less. The last batch
// stays, as in a log whose last segment is never compacted. Removed are:
//   - records of aborted transactions, and those that are not the last ones of their keys;
//   - tombstones, but not always: their time may not be over yet;
//   - markers of transactions without records, likewise.
func (m *txnModel) compact() {
	l := m.log
	type at struct{ batch, index int }
	last := map[string]at{}
	commits := make([]bool, len(l.batches))   // by batch: it is not in an aborted transaction
	next := map[int64]bool{}                  // by producer: how the transaction ends that is being looked at
	limit := m.rnd.IntN(len(l.batches)/2 + 1) // from the end
	if len(l.batches) == 0 {
		return
	}
	end := min(len(l.batches)-1, len(l.batches)-limit)
	each := func(b []byte, f func(i int, r record.Record)) record.Header {
		h, _ := record.ParseHeader(b)
		i := 0
		if err := record.Records(b, 1<<20, func(r record.Record) error { f(i, r); i++; return nil }); err != nil {
			m.t.Fatal(err)
		}
		return h
	}
	for i, b := range slices.Backward(l.batches) {
		h, _ := record.ParseHeader(b)
		commit, ended := next[h.ProducerID]
		switch {
		case h.IsControl():
			marker, _ := record.ParseMarker(b)
			next[h.ProducerID] = marker.Commit
		case !h.IsTransactional():
			commits[i] = true
		case !ended:
			end = min(end, i)
		default:
			commits[i] = commit
		}
	}
	for i, b := range l.batches[:end] {
		if h, _ := record.ParseHeader(b); !h.IsControl() && commits[i] {
			each(b, func(n int, r record.Record) { last[string(r.Key)] = at{i, n} })
		}
	}
	var out [][]byte
	left := map[int64]bool{} // producers with records in the transaction that is being looked at
	for i, b := range l.batches[:end] {
		h, _ := record.ParseHeader(b)
		if h.IsControl() {
			if left[h.ProducerID] || m.rnd.IntN(2) == 0 {
				out = append(out, b)
			}
			delete(left, h.ProducerID)
			continue
		}
		n := record.NewBuilder()
		n.BaseOffset, n.LeaderEpoch, n.ProducerID, n.ProducerEpoch, n.Transactional = h.BaseOffset, h.LeaderEpoch,
			h.ProducerID, h.ProducerEpoch, h.IsTransactional()
		each(b, func(j int, r record.Record) {
			if commits[i] && last[string(r.Key)] == (at{i, j}) && (r.Value != nil || m.rnd.IntN(2) == 0) {
				n.AddAt(r.OffsetDelta, r.Timestamp, r.Key, r.Value)
			}
		})
		if n.Len() == 0 {
			m.seen["removed by compaction"]++
			continue
		}
		left[h.ProducerID] = true
		kept, err := n.Build()
		if err != nil {
			m.t.Fatal(err)
		}
		out = append(out, kept)
	}
	l.batches = append(out, l.batches[end:]...)
}
