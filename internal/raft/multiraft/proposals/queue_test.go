package proposals

import (
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

var (
	errUnanswered = errors.New("no answer")
	errRepeated   = errors.New("several answers")
)

// request is a request of any kind that records its answers.
type request struct {
	size    int
	answers []error
}

func (r *request) Size() int      { return r.size }
func (r *request) Done(err error) { r.answers = append(r.answers, err) }

func (r *request) outcome() error {
	switch len(r.answers) {
	case 0:
		return errUnanswered
	case 1:
		return r.answers[0]
	}
	return errRepeated
}

func enqueue(q *Queue, r *request) {
	q.Reserve(r)
	q.Add(r)
}

func entry(index uint64, kind raftpb.EntryType, data string) *raftpb.Entry {
	return &raftpb.Entry{Index: &index, Term: new(uint64(2)), Type: &kind, Data: []byte(data)}
}

func TestProposalsOfADroppedEntryStayAtTheHead(t *testing.T) {
	var q Queue
	refused, dropped, later := &request{size: 1}, &request{size: 2}, &request{size: 4}
	for _, r := range []*request{refused, dropped, later} {
		enqueue(&q, r)
	}

	q.Remove(2, q.Data()[1:2])

	if !slices.Equal(q.Data(), []Proposal{dropped, later}) || q.Bytes() != 6 {
		t.Errorf("%d proposals of %d bytes are queued", len(q.Data()), q.Bytes())
	}
}

func TestEachKindOfRequestIsAnsweredOnce(t *testing.T) {
	errFailed := errors.New("failed")
	entries := []*raftpb.Entry{
		entry(5, raftpb.EntryNormal, "data"),
		entry(6, raftpb.EntryConfChangeV2, "change"),
		entry(7, raftpb.EntryNormal, ""),
	}

	for name, c := range map[string]struct {
		proposed, bound bool
		want            error
	}{
		"queued":   {false, false, errFailed},
		"proposed": {true, false, ErrUnknownOutcome},
		"bound":    {true, true, nil},
	} {
		var q Queue
		var waiters Waiters
		data, change, confirm := &request{size: 4}, &request{}, &request{}
		enqueue(&q, data)
		q.AddChange(Change{Done: change.Done})
		q.AddConfirm(confirm.Done)

		if c.proposed {
			q.Proposed(1, q.Data(), 4)
			q.ProposedChange(q.TakeChange(), []byte("change"))
			q.ProposedConfirm()
		}
		if c.bound {
			q.Bind(entries, &waiters)
		}
		if q.Busy() == c.bound {
			t.Errorf("%s: busy is %v", name, q.Busy())
		}

		for range 2 {
			q.FailData(errFailed)
			q.FailChanges(errFailed)
			q.FailConfirms(errFailed)
			q.Abandon()
			waiters.Applied(entries)
		}

		for kind, r := range map[string]*request{"data": data, "change": change, "confirmation": confirm} {
			if !errors.Is(r.outcome(), c.want) {
				t.Errorf("%s %s: told %v, want %v", name, kind, r.answers, c.want)
			}
		}
		if q.Busy() || q.Bytes() != 0 {
			t.Errorf("%s: the queue is not empty: %d bytes", name, q.Bytes())
		}
	}
}

// Raft leaves a joint configuration by an entry of its own. A membership change that is proposed at
// that moment is refused, and its waiter must not take raft's entry for its own.
func TestRefusedChangeIsNotTakenForRaftsOwn(t *testing.T) {
	var q Queue
	var waiters Waiters
	change := &request{}
	q.ProposedChange(Change{Done: change.Done}, []byte("change"))

	q.Bind([]*raftpb.Entry{entry(50, raftpb.EntryConfChangeV2, ""), entry(51, raftpb.EntryNormal, "")}, &waiters)

	if !errors.Is(change.outcome(), errChangeDropped) || waiters.Count() != 0 {
		t.Errorf("told %v, with %d waiters", change.answers, waiters.Count())
	}
}

func TestWhenProposalsGather(t *testing.T) {
	const written = 10
	for name, c := range map[string]struct {
		pipeline Pipeline
		urgency  Urgency
		bytes    int
		want     bool
	}{
		"idle":                          {},
		"one entry is being written":    {pipeline: Pipeline{Entries: 1, LastIndex: 11}},
		"the log is behind":             {pipeline: Pipeline{Entries: 2, LastIndex: 11}, want: true},
		"the applier is behind":         {pipeline: Pipeline{Entries: 2, LastIndex: 10, Applying: true}, want: true},
		"only the followers are behind": {pipeline: Pipeline{Entries: 100, LastIndex: 10}},
		"a tick has come":               {pipeline: Pipeline{Entries: 2, LastIndex: 11}, urgency: Overdue},
		"the leader steps down":         {pipeline: Pipeline{Entries: 2, LastIndex: 11}, urgency: Final},
		"enough has gathered":           {pipeline: Pipeline{Entries: 2, LastIndex: 11}, bytes: gatherBytes},
	} {
		var q Queue
		enqueue(&q, &request{size: c.bytes})
		q.Written([]*raftpb.Message{{Type: raftpb.MsgAppResp.Enum(), Index: new(uint64(written))}})
		q.SetUrgency(c.urgency)

		if got := q.Gathers(c.pipeline); got != c.want {
			t.Errorf("%s: gathers is %v", name, got)
		}
	}
}
