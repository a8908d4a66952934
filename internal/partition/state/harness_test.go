package state

import (
	"log/slog"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

const testTerm = 2

// leader is a machine that leads in testTerm, with a log that commits when the test says so.
type leader struct {
	*Machine
	t        *testing.T
	clock    *clock.Sim
	inFlight [][]byte
}

func newFollower(t *testing.T) *leader {
	l := &leader{t: t, clock: clock.NewSim(time.Unix(1_700_000_000, 0))}
	totals := &Totals{}
	totals.Bytes.Limit = 1 << 30
	l.Machine = New(Config{
		Clock: l.clock, Logger: slog.New(slog.DiscardHandler), Totals: totals, ActiveProducers: 100,
		Applied: func(integrity.Point) {},
	})
	return l
}

func newLeader(t *testing.T) *leader {
	l := newFollower(t)
	l.Restore(Empty(), false)
	l.BeginTerm(testTerm, true)
	return l
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// propose prepares one entry.
func (l *leader) propose(props ...multiraft.Proposal) Prepared {
	prepared := l.Prepare(testTerm, props, 1<<20)
	if prepared.Data != nil {
		l.inFlight = append(l.inFlight, prepared.Data)
	}
	return prepared
}

// abort takes the last entry back.
func (l *leader) abort() {
	l.Abort()
	l.inFlight = l.inFlight[:len(l.inFlight)-1]
}

// entry returns the next entry of the log.
func (l *leader) entry(data []byte) *raftpb.Entry {
	return &raftpb.Entry{Index: new(l.AppliedIndex() + 1), Term: new(uint64(testTerm)), Data: data}
}

// applyOldest applies the oldest entry in flight, which must hold batches.
func (l *leader) applyOldest() {
	data := l.inFlight[0]
	l.inFlight = l.inFlight[1:]

	var batches Batches
	must(l.t, record.Each(data, func(h record.Header, b []byte) error {
		batches.Headers = append(batches.Headers, h)
		if !h.IsControl() {
			return nil
		}
		marker, err := record.ParseMarker(b)
		batches.Markers = append(batches.Markers, marker)
		return err
	}))
	l.Apply(l.entry(data), batches)
}

// write proposes and applies each proposal in an entry of its own.
func (l *leader) write(props ...multiraft.Proposal) {
	for _, prop := range props {
		l.propose(prop)
		l.applyOldest()
	}
}

type testBatch struct{ Batch }

func (*testBatch) Done(error) {}

// batchOf returns a batch of a producer, or of none if that is noProducer.
func batchOf(producer int64, sequence int32, records int) *testBatch {
	builder := record.NewBuilder()
	builder.ProducerID = producer
	builder.ProducerEpoch = 0
	builder.BaseSequence = sequence
	for range records {
		builder.Add(1, nil, []byte("value"))
	}

	data, err := builder.Build()
	if err != nil {
		panic(err)
	}
	header, err := record.ParseHeader(data)
	if err != nil {
		panic(err)
	}
	return &testBatch{Batch{Records: data, Header: header}}
}

func plain(records int) *testBatch { return batchOf(noProducer, -1, records) }

// transactional returns a batch with one record of the transaction with a number. Nothing here checks its CRC.
func transactional(producer int64, sequence int32, number int64) *testBatch {
	const attributesPosition, attrTransactional = 22, 1 << 4

	b := batchOf(producer, sequence, 1)
	b.Records[attributesPosition] |= attrTransactional
	b.Header.Attributes |= attrTransactional
	b.Transaction.Number = number
	return b
}

func markerOf(producer, number int64, commit bool) *MarkerProposal {
	return &MarkerProposal{ProducerID: producer, Number: number, Commit: commit}
}
