package followers

import (
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/multiraft/roster"
)

const (
	electionTicks = 10
	lastIndex     = 100
)

// world is the log, the clock and the send queues of a Tracker.
type world struct {
	now    time.Time
	queued int64
}

func (w *world) LastIndex() uint64 { return lastIndex }
func (w *world) Now() time.Time    { return w.now }

// newTracker returns the Tracker of leader 1. Replica n is on node 10n.
func newTracker(w *world) *Tracker {
	var members []leadership.Member
	for id := range int32(4) {
		members = append(members, leadership.Member{Replica: uint64(id + 1), Node: 10 * (id + 1)})
	}

	return new(New(Config{
		Self: 1, ElectionTicks: electionTicks, MaxEntryBytes: 10 * smallProbe, KeepTimes: true,
		Roster: roster.New(7, 1, nil, members), Queues: NewSendQueues(func(int32) int64 { return w.queued }),
		Log: w, Clock: w,
	}))
}

// healthy returns a group of the voters 1 to 3 and the learner 4, which all have the whole log.
func healthy() *Observation {
	o := &Observation{Term: 2, Commit: lastIndex, Leads: true}
	o.Conf = &raftpb.ConfState{Voters: []uint64{1, 2, 3}, Learners: []uint64{4}}
	for id := uint64(1); id <= 4; id++ {
		o.Replicas = append(o.Replicas, Replica{ID: id, Progress: tracker.Progress{
			Match: lastIndex, Next: lastIndex + 1,
			State: tracker.StateReplicate, RecentActive: true, IsLearner: id == 4,
		}})
	}
	return o
}

func appendOf(index uint64, sizes ...int) *raftpb.Message {
	m := &raftpb.Message{Type: raftpb.MsgApp.Enum(), To: new(uint64(2)), Term: new(uint64(2)), Index: &index}
	for _, size := range sizes {
		m.Entries = append(m.Entries, &raftpb.Entry{Data: make([]byte, size)})
	}
	return m
}

func TestWhatEndsASnapshotAttempt(t *testing.T) {
	report := func(from uint64, r Report) func(*Tracker) bool {
		return func(tr *Tracker) bool {
			outcome, ended := tr.SnapshotReported(from, []byte{byte(r)}, 1)
			return ended && (outcome == raft.SnapshotFinish) == (r == Fetched)
		}
	}
	silence := func(until uint64) func(*Tracker) bool {
		return func(tr *Tracker) bool { return slices.Equal(tr.ExpireSnapshots(until), []uint64{2}) }
	}
	down := func(node int32) func(*Tracker) bool {
		return func(tr *Tracker) bool { return slices.Equal(tr.NodeDown(node), []uint64{2}) }
	}
	loss := func(snapshot bool) func(*Tracker) bool {
		return func(tr *Tracker) bool { return tr.MessageLost(2, snapshot) }
	}

	for name, c := range map[string]struct {
		event           func(*Tracker) (ended bool)
		queued          int64
		ends, copyFails bool
	}{
		"success":                 {event: report(2, Fetched), ends: true},
		"failure":                 {event: report(2, FetchFailed), ends: true, copyFails: true},
		"progress":                {event: report(2, Fetching)},
		"another's success":       {event: report(3, Fetched)},
		"short silence":           {event: silence(SnapshotTimeout)},
		"long silence":            {event: silence(SnapshotTimeout + 1), ends: true},
		"silence behind a queue":  {event: silence(SnapshotTimeout + queuedOfferTimeout), queued: 1},
		"long silence, queued":    {event: silence(SnapshotTimeout + queuedOfferTimeout + 1), queued: 1, ends: true},
		"its node is down":        {event: down(20), ends: true},
		"another node is down":    {event: down(30)},
		"the offer is lost":       {event: loss(true), ends: true},
		"another message is lost": {event: loss(false)},
		"silence after progress": {event: func(tr *Tracker) bool {
			return report(2, Fetching)(tr) || silence(SnapshotTimeout+1)(tr)
		}},
	} {
		tr := newTracker(&world{queued: c.queued})
		tr.SnapshotOffered(2, 0)

		if ended := c.event(tr); ended != c.ends || tr.AwaitsSnapshot() == ended {
			t.Errorf("%s: ended is %v, and AwaitsSnapshot %v", name, ended, tr.AwaitsSnapshot())
		}
		if endedAgain := c.event(tr); endedAgain {
			t.Errorf("%s: the attempt has ended twice", name)
		}
		if got := tr.Progress(healthy())[1].CopyFails; got != c.copyFails {
			t.Errorf("%s: CopyFails is %v", name, got)
		}
	}
}

func TestWhatOutlivesTheLeadership(t *testing.T) {
	tr := newTracker(&world{})
	tr.SnapshotOffered(4, 0)
	tr.Granted(4, 10)
	tr.Appended(appendOf(5, 100))
	tr.Fenced(3, 0)
	tr.MessageLost(2, false)

	tr.LeadershipLost()

	want := []record{{id: 2, lostMessage: true}, {id: 3, fencedUntil: leadership.Leniency * electionTicks}}
	if !slices.Equal(tr.records, want) {
		t.Errorf("got %+v, want %+v", tr.records, want)
	}
}

func TestWhenTheLeaderCommitsWithoutVoter2(t *testing.T) {
	for name, c := range map[string]struct {
		change func(o *Observation, other *Replica)
		want   bool
	}{
		"all keep up":           {func(*Observation, *Replica) {}, true},
		"it follows":            {func(o *Observation, _ *Replica) { o.Leads = false }, false},
		"its log hangs":         {func(o *Observation, _ *Replica) { o.LogHangs = true }, false},
		"outgoing voters":       {func(o *Observation, _ *Replica) { o.Conf.VotersOutgoing = []uint64{1, 2} }, false},
		"the other is probed":   {func(_ *Observation, r *Replica) { r.State = tracker.StateProbe }, false},
		"the other is behind":   {func(_ *Observation, r *Replica) { r.Match-- }, true},
		"the other is inactive": {func(_ *Observation, r *Replica) { r.RecentActive = false }, true},
		"the other's log hangs": {func(_ *Observation, r *Replica) {
			r.Match--
			r.Ineligible = true
		}, false},
	} {
		tr := newTracker(&world{})
		o := healthy()
		c.change(o, &o.Replicas[2])

		if got := tr.CommitsWithout(o, 2); got != c.want || tr.CommitsWithout(o, 4) != o.Leads {
			t.Errorf("%s: got %v, and %v for the learner", name, got, tr.CommitsWithout(o, 4))
		}
	}
}

func TestWhichVotersNeedTheFencedReplica3(t *testing.T) {
	for _, c := range []struct {
		voters map[uint64]struct{}
		now    uint64
		want   bool
	}{
		{voters: map[uint64]struct{}{1: {}, 2: {}}},
		{voters: map[uint64]struct{}{1: {}, 2: {}, 3: {}}},
		{voters: map[uint64]struct{}{1: {}, 3: {}}, want: true},
		{voters: map[uint64]struct{}{1: {}, 3: {}}, now: leadership.Leniency * electionTicks},
	} {
		tr := newTracker(&world{})
		tr.Fenced(3, 0)
		o := healthy()
		o.Now = c.now

		if got := tr.NeedsFenced(o, c.voters); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestWhichRepeatedAppendsLoseTheirEntries(t *testing.T) {
	for name, c := range map[string]struct {
		next    *raftpb.Message
		state   tracker.StateType
		trimmed bool
	}{
		"a large probe":  {appendOf(5, 11), tracker.StateProbe, true},
		"a small probe":  {appendOf(5, 10), tracker.StateProbe, false},
		"another probe":  {appendOf(4, 11), tracker.StateProbe, false},
		"a usual append": {appendOf(5, 11), tracker.StateReplicate, false},
	} {
		tr := newTracker(&world{})
		tr.Appended(appendOf(5, 11))
		o := healthy()
		o.Replicas[1].State = c.state

		if tr.Repeats(c.next) {
			TrimProbe(o, c.next)
		}

		if IsTrimmedProbe(c.next) != c.trimmed || (len(c.next.Entries) == 0) != c.trimmed {
			t.Errorf("%s: sent as %v", name, c.next)
		}
	}
}

func TestWhenACatchUpWaitsForTheSendQueue(t *testing.T) {
	for name, c := range map[string]struct {
		match  uint64
		needed bool
		limit  int64
	}{
		"entries are in flight": {match: 40, limit: pipelineQueue},
		"none are":              {match: 49, limit: firstAppendQueue},
		"the quorum needs it":   {match: 49, needed: true, limit: urgentQueue},
	} {
		tr := newTracker(&world{queued: c.limit - 1})
		o := healthy()
		o.LogHangs = c.needed
		o.Replicas[1].Match = c.match
		o.Replicas[1].Next = 50

		nodes, belowLimit := tr.CatchUpTargets(o, 50)
		tr.cfg.Queues.Expect(20, 1)
		_, atLimit := tr.CatchUpTargets(o, 50)

		if !slices.Equal(nodes, []int32{20}) || belowLimit || !atLimit {
			t.Errorf("%s: nodes %v; congested is %v below the limit, and %v at it", name, nodes, belowLimit, atLimit)
		}
	}
}

func TestALearnerGetsWhatItHasGranted(t *testing.T) {
	tr := newTracker(&world{})
	for i, step := range []struct {
		granted int64
		now     uint64
		want    Ration
	}{
		{want: Ration{Ask: 100}},
		{now: allowanceTimeout - 1},
		{now: allowanceTimeout, want: Ration{Ask: 100}},
		{granted: 90, want: Ration{Entries: 2, Bytes: 80}},
		{want: Ration{Entries: 1, Bytes: 40}},
		{want: Ration{Ask: 130}}, // it has overdrawn by 30
		{granted: 1000, want: Ration{Entries: 2, Bytes: 80}},
	} {
		if step.granted > 0 {
			tr.Granted(2, step.granted)
		}
		if got := tr.Ration(appendOf(5, 40, 40, 40), 100, true, step.now); got != step.want {
			t.Errorf("step %d: got %+v, want %+v", i, got, step.want)
		}
	}
}

func TestMalformedAllowancesAreRefused(t *testing.T) {
	cases := map[int64]bool{-1: false, 0: false, 1: true, maxAllowance: true, maxAllowance + 1: false}
	for bytes, valid := range cases {
		m := AllowanceMessage{Kind: Give, Bytes: bytes}
		if got, ok := DecodeAllowance(m.Encode()); ok != valid || got != m {
			t.Errorf("%+v was decoded as %+v, %v", m, got, ok)
		}
	}
	if _, ok := DecodeAllowance([]byte{byte(Give)}); ok {
		t.Error("a short body was decoded")
	}
}

func TestAVoterLagsBehindTheCommitIndexOfThePreviousCheck(t *testing.T) {
	tr := newTracker(&world{})
	for i, step := range []struct {
		commit, now, grace, match uint64
		lagging                   int
		changed                   bool
	}{
		{commit: 50, now: 0},
		{commit: 60, now: 9},
		{commit: 60, now: 10, grace: 1},
		{commit: 70, now: 11, grace: 1, match: 50},
		{commit: 80, now: 21, match: 69, lagging: 1, changed: true},
		{commit: 80, now: 31, match: 79, lagging: 1},
		{commit: 90, now: 41, match: 80, changed: true},
	} {
		o := healthy()
		o.Replicas[1].Match = step.match
		o.Replicas[3].Match = 0 // a learner never lags

		changed := false
		if index, due := tr.LagTick(o.Term, step.commit, step.now, step.grace); due {
			_, changed = tr.CheckLag(o, index)
		}

		if changed != step.changed || tr.LaggingVoters() != step.lagging {
			t.Errorf("step %d: %d voters lag, and changed is %v", i, tr.LaggingVoters(), changed)
		}
	}
}

func TestUntilWhenAFollowerHadCaughtUp(t *testing.T) {
	w := &world{}
	tr := newTracker(w)
	for _, step := range []struct {
		now             int64
		follower, owned uint64
		caughtUp        int64
	}{
		{now: 1, follower: 10, owned: 10, caughtUp: 1},
		{now: 2, follower: 10, owned: 20, caughtUp: 1},
		{now: 3, follower: 20, owned: 30, caughtUp: 2},
		{now: 4, follower: 25, owned: 40, caughtUp: 2},
	} {
		w.now = time.Unix(step.now, 0)
		o := healthy()
		o.Replicas[0].Match = step.owned
		o.Replicas[1].Match = step.follower

		tr.Answered(o, 2)

		if p := tr.Progress(o)[1]; p.Heard.Unix() != step.now || p.CaughtUp.Unix() != step.caughtUp {
			t.Errorf("%+v: got %+v", step, p)
		}
	}
}
