package state

import (
	"errors"
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

type proposals = []multiraft.Proposal

func TestPrepareDecidesAboutAProposal(t *testing.T) {
	errSchema := errors.New("the records do not fit the schema")
	invalid := func(b *testBatch) *testBatch {
		b.Refusal = errSchema
		return b
	}
	ofAnotherTerm := plain(1)
	ofAnotherTerm.Term = testTerm - 1
	trim := func(offset int64) *CommandProposal {
		return &CommandProposal{Kind: CommandLogStart, Arg: offset, Respond: func(error) {}}
	}
	mirrored := func(end int64) multiraft.Proposal {
		write := NewMirrorWrite(&Position{Term: testTerm, End: end})
		return write.Proposal(0, MirrorCommand(testTerm, MirrorState{Active: true}, false), nil)
	}

	const bound, joined, settled, afterQuorum = "bound", "joined", "settled", "settled after a quorum"
	cases := []struct {
		name     string
		proposal multiraft.Proposal
		want     string
		err      error
	}{
		{"a plain batch", plain(1), bound, nil},
		{"the next sequence", batchOf(1, 3, 1), bound, nil},
		{"a gap", batchOf(1, 4, 1), afterQuorum, producers.ErrOutOfOrderSequence},
		{"a retry of an applied batch", batchOf(1, 0, 2), settled, nil},
		{"a retry of a batch in flight", batchOf(1, 2, 1), joined, nil},
		{"a late sequence of an unknown producer", batchOf(9, 5, 1), settled, ErrEarlyBatch},
		{"a batch of another term", ofAnotherTerm, settled, multiraft.ErrNotLeader},
		{"an invalid plain batch", invalid(plain(1)), settled, errSchema},
		{"an invalid idempotent batch", invalid(batchOf(1, 3, 1)), afterQuorum, errSchema},
		{"an invalid retry", invalid(batchOf(1, 0, 2)), settled, nil},
		{"the marker of an open transaction", markerOf(2, 5, true), bound, nil},
		{"the marker of an earlier transaction", markerOf(2, 4, true), settled, nil},
		{"an operator's marker without a transaction", markerOf(1, 0, false), settled, producers.ErrTransaction},
		{"a later log start", trim(1), bound, nil},
		{"the present log start", trim(0), afterQuorum, nil},
		{"a log start among the batches in flight", trim(4), afterQuorum, ErrOffsetOutOfRange},
		{"shares of another term", &CommandProposal{Kind: CommandShare, Arg: 1}, settled, multiraft.ErrNotLeader},
		{"an expiry of no producer", &CommandProposal{Kind: CommandExpireProducers}, settled, nil},
		{"a mirror's write at the end", mirrored(4), bound, nil},
		{"a mirror's write before the end", mirrored(3), settled, ErrOvertaken},
	}

	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			l := newLeader(t)
			l.write(batchOf(1, 0, 2), transactional(2, 0, 5))
			l.propose(batchOf(1, 2, 1))

			prepared := l.propose(c.proposal)
			got := joined
			var err error
			if len(prepared.Bound) > 0 {
				got = bound
			}
			for _, s := range prepared.Settled {
				got = settled
				err = s.Err
				if s.NeedsQuorum {
					got = afterQuorum
				}
			}

			if got != c.want || !errors.Is(err, c.err) {
				t.Errorf("%s with %v, want %s with %v", got, err, c.want, c.err)
			}
			if prepared.Taken != 1 || (prepared.Data != nil) != (c.want == bound) {
				t.Errorf("%d taken, and an entry of %d bytes", prepared.Taken, len(prepared.Data))
			}
		})
	}
}

func TestPrepareEndsAnEntry(t *testing.T) {
	size := plain(1).Size()
	command := &CommandProposal{Kind: CommandExpireProducers, Always: true}
	cases := []struct {
		name     string
		props    proposals
		maxBytes int
		taken    int
	}{
		{"after all batches", proposals{plain(1), plain(1), plain(1)}, 3 * size, 3},
		{"at its size", proposals{plain(1), plain(1), plain(1)}, 3*size - 1, 2},
		{"after a batch that is too large", proposals{plain(1), plain(1)}, 1, 1},
		{"before a command", proposals{plain(1), command}, 1 << 20, 1},
		{"after a command", proposals{command, plain(1)}, 1 << 20, 1},
	}

	for _, c := range cases {
		prepared := newLeader(t).Prepare(testTerm, c.props, c.maxBytes)
		if prepared.Taken != c.taken || len(prepared.Bound) != c.taken {
			t.Errorf("%s: %d taken and %d bound, want %d", c.name, prepared.Taken, len(prepared.Bound), c.taken)
		}
	}
}

func TestPrepareCountsProducersWithoutMemory(t *testing.T) {
	l := newLeader(t)
	l.write(batchOf(1, 0, 1))
	l.cfg.Totals.Bytes.Add(l.cfg.Account, l.cfg.Totals.Bytes.Limit)

	prepared := l.propose(batchOf(1, 1, 1), batchOf(2, 0, 1))
	if len(prepared.Bound) != 1 || prepared.RefusedProducers != 1 || prepared.Settled[0].Err != ErrTooManyProducers {
		t.Errorf("%+v", prepared)
	}
}

func TestAbortRestoresTheOverlayExactly(t *testing.T) {
	l := newLeader(t)
	l.propose(batchOf(1, 0, 2), batchOf(2, 0, 1))
	show := func() string {
		s := fmt.Sprintf("%d %d %d;", l.overlay.term, l.overlay.end, len(l.overlay.inFlight))
		for id := range int64(10) {
			if q := l.overlay.producers[id]; q != nil {
				s += fmt.Sprintf("%+v;", *q)
			}
		}
		return s + fmt.Sprint(len(l.overlay.owners))
	}
	before := show()

	prepared := l.propose(batchOf(1, 2, 1), batchOf(1, 3, 4), batchOf(3, 0, 1), plain(1))
	if len(prepared.Bound) != 4 || show() == before {
		t.Fatal("nothing was prepared")
	}

	for range 2 { // The second time changes nothing.
		l.Abort()
		if got := show(); got != before {
			t.Fatalf("after Abort\n%s\nwant\n%s", got, before)
		}
	}
}

func TestTheOverlayKeepsNothingOfFinishedEntries(t *testing.T) {
	cases := map[string]func(l *leader){
		"applied batches": func(l *leader) { l.write(batchOf(1, 0, 1), batchOf(1, 1, 1)) },
		"a transaction":   func(l *leader) { l.write(transactional(1, 0, 1), markerOf(1, 1, true)) },
		"an abort after an earlier entry was applied": func(l *leader) {
			l.propose(batchOf(1, 0, 2))
			l.propose(batchOf(1, 2, 1))
			l.applyOldest()
			l.abort()
		},
	}

	for name, run := range cases {
		l := newLeader(t)
		run(l)

		o := &l.overlay
		if len(o.producers)+len(o.owners)+len(o.inFlight)+len(o.begun) != 0 || o.end != 2 {
			t.Errorf("%s: overlay %+v", name, *o)
		}
	}
}

func TestFinishGivesRetriesTheOffsetOfTheOriginal(t *testing.T) {
	l := newLeader(t)
	original := batchOf(1, 0, 1)
	retry := batchOf(1, 0, 1)
	l.propose(plain(3), original, retry)

	retries := l.Finish(&original.Batch, nil)
	if len(retries) != 1 || retries[0] != retry || retry.Base != 3 {
		t.Errorf("%d retries, at offset %d", len(retries), retry.Base)
	}
}
