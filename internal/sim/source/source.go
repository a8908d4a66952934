// Package source is a scripted Kafka cluster of two brokers, from which the simulator's cluster links copy topics. It
// shares no storage code with Chronik, and remembers all that was ever written to it.
package source

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/uuids"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Source is the cluster. Scripts change its fields between the steps of the simulator.
type Source struct {
	ID     string
	Topics map[string]*Topic
	Groups map[string]map[record.TopicPartition]int64
	// Shares marks the entries of Groups that are share groups.
	Shares       map[string]bool
	GroupConfigs map[string]map[string]string
	ACLs         []auth.ACL
	// WithoutIDs imitates Kafka 2.4: new topics get no topic id, and fetches from them ignore the last fetched epoch.
	WithoutIDs bool
	// Down makes all requests hang. Trouble is the probability of each fault of a request.
	Down    bool
	Trouble float64

	w    *engine.Cluster
	rand *rand.Rand
	made int // counts the topics and records created, to make each unique
}

// Topic is a topic of the source.
type Topic struct {
	ID         uuid.UUID
	Configs    map[string]string
	Partitions []*Partition
}

// Partition is a log as Kafka keeps it.
type Partition struct {
	Start, End int64
	Batches    [][]byte
	// History has the records by offset, up to the first truncation.
	History   []Record
	Truncated bool
	// Withheld keeps the batches out of fetch responses, as if the network were slow.
	Withheld bool
	// FullAnswers keeps fetch responses from being truncated at a random size.
	FullAnswers bool

	s       *Source
	broker  int32
	epochs  []int64 // the start offset of each leader epoch, from firstEpoch on
	open    map[int64]*Transaction
	aborted []*Transaction
}

// firstEpoch is the first leader epoch of a source partition. It is far above the Raft terms of a new cluster.
const firstEpoch = 500

// Record is a record that was written. An empty value is a tombstone.
type Record struct {
	Offset, Time int64
	Key, Value   string
	In           *Transaction // nil outside a transaction
}

// Transaction is a transaction in one partition. First is the offset of its first record. Marker is the offset of its
// commit or abort marker, or 0 while it is open.
type Transaction struct {
	Producer, First, Marker int64
	Commit                  bool
}

// CommittedBelow reports whether a log that ends at an offset shows the record as committed.
func (r Record) CommittedBelow(end int64) bool {
	return r.In == nil || r.In.Commit && r.In.Marker < end
}

// Idempotent is the producer of the batches outside of transactions. Their sequence is always 0.
const Idempotent = 7

// New returns a source without topics.
func New(w *engine.Cluster, r *rand.Rand) *Source {
	return &Source{ID: "scripted", Topics: map[string]*Topic{}, Groups: map[string]map[record.TopicPartition]int64{}, Shares: map[string]bool{}, w: w, rand: r}
}

// Create creates or recreates a topic with one partition, which begins at an offset.
func (s *Source) Create(name, policy string, start int64) *Partition {
	s.made++
	s.Topics[name] = &Topic{
		ID:      uuids.Derive(uuid.Nil(), fmt.Append(nil, s.made)),
		Configs: map[string]string{"cleanup.policy": policy, "delete.retention.ms": "3600000"},
	}
	if s.WithoutIDs {
		s.Topics[name].ID = uuid.Nil()
	}
	return s.Grow(name, start)
}

// Grow adds a partition.
func (s *Source) Grow(name string, start int64) *Partition {
	p := &Partition{s: s, Start: start, End: start, epochs: []int64{start}, open: map[int64]*Transaction{}}
	s.Topics[name].Partitions = append(s.Topics[name].Partitions, p)
	return p
}

// Commit sets a group's offset.
func (s *Source) Commit(group, topic string, index int32, offset int64) {
	if s.Groups[group] == nil {
		s.Groups[group] = map[record.TopicPartition]int64{}
	}
	s.Groups[group][record.TopicPartition{Topic: topic, Partition: index}] = offset
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func header(b []byte) record.Header { return must(record.ParseHeader(b)) }

func (p *Partition) epoch() int32 { return firstEpoch + int32(len(p.epochs)) - 1 }

// Append adds a batch to the log, without adding its records to History.
func (p *Partition) Append(b *record.Builder) {
	b.BaseOffset, b.LeaderEpoch = p.End, p.epoch()
	p.Batches, p.End = append(p.Batches, must(b.Build())), p.End+int64(b.Len())
}

// Write adds a batch of random records. The batch is transactional unless the producer is Idempotent.
func (p *Partition) Write(producer int64) {
	s, b := p.s, record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = producer, 0, 0, producer != Idempotent
	if b.Codec = engine.Pick(s.rand, record.None, record.None, record.Snappy); b.Transactional && p.open[producer] == nil {
		p.open[producer] = &Transaction{Producer: producer, First: p.End}
	}
	for i := range 1 + s.rand.Int64N(3) {
		var value []byte
		if s.made++; s.rand.IntN(10) > 0 {
			value = fmt.Appendf(nil, "%0*d", s.rand.IntN(600), s.made)
		}
		r := Record{p.End + i, s.w.Clock.Now().UnixMilli(), fmt.Sprint(s.rand.IntN(12)), string(value), p.open[producer]}
		if b.Add(r.Time, []byte(r.Key), value); !p.Truncated {
			p.History = append(p.History, r)
		}
	}
	p.Append(b)
}

// Finish writes a commit or abort marker. Like Kafka, it does so even if the transaction has no records in this
// partition.
func (p *Partition) Finish(producer int64, commit bool) {
	if x := p.open[producer]; x != nil {
		if x.Marker, x.Commit = p.End, commit; !commit {
			p.aborted = append(p.aborted, x)
		}
		delete(p.open, producer)
	}
	b, key := record.NewBuilder(), make([]byte, 4)
	if b.ProducerID, b.ProducerEpoch, b.Transactional, b.Control = producer, 0, true, true; commit {
		key[3] = 1
	}
	p.Append(b.Add(p.s.w.Clock.Now().UnixMilli(), key, make([]byte, 6)))
}

func (p *Partition) stable() int64 {
	end := p.End
	for _, x := range p.open {
		end = min(end, x.First)
	}
	return max(end, p.Start)
}

// Elect begins a leader epoch on either broker.
func (p *Partition) Elect() { p.broker, p.epochs = p.s.rand.Int32N(2), append(p.epochs, p.End) }

// Trim moves the log start, perhaps into a batch.
func (p *Partition) Trim(start int64) {
	p.Start = max(p.Start, min(start, p.End))
	p.Batches = slices.DeleteFunc(p.Batches, func(b []byte) bool { return header(b).LastOffset() < p.Start })
}

// Truncate elects a leader that lacks the last batch below an offset, and all later ones. It
// reports whether there was such a batch.
func (p *Partition) Truncate(below int64) bool {
	for i, b := range slices.Backward(p.Batches) {
		if h := header(b); h.LastOffset() < below && h.BaseOffset >= p.Start {
			p.Batches, p.End, p.Truncated = p.Batches[:i], h.BaseOffset, true
			for e := range p.epochs {
				p.epochs[e] = min(p.epochs[e], p.End)
			}
			clear(p.open)
			p.Elect()
			return true
		}
	}
	return false
}

// Latest returns the offset of each key's last committed record below an offset.
func (p *Partition) Latest(below int64) map[string]int64 {
	latest := map[string]int64{}
	for _, r := range p.History {
		if r.Offset < below && r.CommittedBelow(math.MaxInt64) {
			latest[r.Key] = r.Offset
		}
	}
	return latest
}

// Compact removes replaced and aborted records. Some batches are kept although they have no records left.
func (p *Partition) Compact() {
	var left [][]byte
	latest := p.Latest(p.stable())
	keep := func(offset int64, r record.Record) bool { at, ok := latest[string(r.Key)]; return ok && at == offset }
	for _, b := range p.Batches {
		if h := header(b); h.IsControl() || h.LastOffset()+1 >= p.stable() {
			left = append(left, b)
		} else if c := must(record.Compact(b, record.Compaction{MaxBytes: 1 << 20, Keep: keep, Horizon: h.MaxTimestamp + 3600_000})); c.Batch != nil {
			left = append(left, c.Batch)
		} else if p.s.rand.IntN(4) == 0 {
			left = append(left, must(record.EmptyBatch(b)))
		}
	}
	p.Batches = left
}
