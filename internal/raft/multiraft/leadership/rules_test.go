package leadership

import (
	"fmt"
	"strings"
	"testing"
)

// The replica of these tests is number 2 of three, each on the node with its number. An election
// timeout has ten ticks, and replica 1 leads term 7 unless a row says otherwise.
type replica struct {
	State
	Observation
}

func follower() *replica {
	r := &replica{State: New(Config{Self: 2, ElectionTicks: 10}), Observation: Observation{
		Term: 7, Leader: 1, Voters: []uint64{1, 2, 3}, Members: []Member{{1, 1}, {2, 2}, {3, 3}},
		Nodes: map[int32]NodeState{1: Alive, 3: Alive}, LastIndex: 40,
	}}
	r.HeardLeader(1, 7)
	return r
}

type change = func(*replica)

func leads(r *replica) {
	r.Leader, r.Leads, r.Serves, r.Role = 2, true, true, Leader
	r.Others = []Progress{{1, 40, false, true, true}, {3, 40, false, true, true}}
}
func busy(r *replica)        { r.Busy = true }
func damaged(r *replica)     { r.Health = Damaged }
func fullDisk(r *replica)    { r.Health = NodeIneligible }
func stalled(r *replica)     { r.Faster = []int32{1, 3} }
func logHangs(r *replica)    { r.Health = LogHangs }
func onlyVoter(r *replica)   { r.Voters = []uint64{2} }
func leaves(r *replica)      { r.Voters, r.Joint = []uint64{1, 3}, true }
func noLeader(r *replica)    { r.Leader, r.heardTerm = 0, 0 }
func campaigning(r *replica) { r.campaignUntil = 6 }

func node(n int32, s NodeState) change { return func(r *replica) { r.Nodes[n] = s } }
func match(i int, to uint64) change    { return func(r *replica) { r.Others[i].Match = to } }
func silent(i int) change              { return func(r *replica) { r.Others[i].Active = false } }
func learner(i int) change             { return func(r *replica) { r.Others[i].Learner = true } }
func reports(id uint64) change         { return func(r *replica) { r.HeardEligibility(id, Damaged, 1000) } }

func (d Decision) text() string {
	if d.Do.Has(Transfer) {
		return fmt.Sprint(d.Do, " to ", d.To)
	}
	return d.Do.String()
}

// play gives the replica ticks until it sleeps, and lists them as "first-last decision". Followers
// answer a leader at each tick if they are active.
func (r *replica) play(ticks int) string {
	var runs []string
	from, last := 1, ""
	end := func(at int) {
		if from == at {
			runs = append(runs, fmt.Sprintf("%d %s", at, last))
		} else if at > 0 {
			runs = append(runs, fmt.Sprintf("%d-%d %s", from, at, last))
		}
	}
	for i := 1; i <= ticks && last != "sleep"; i++ {
		r.Now++
		for _, p := range r.Others {
			if p.Active {
				r.HeardFollower(p.Replica, r.Voters)
			}
		}
		d := r.Tick(&r.Observation)
		if d.Do != Sleep {
			after := r.AfterTick(&r.Observation)
			d = Decision{d.Do | after.Do, after.To, after.Why}
		}
		if d.text() != last {
			end(i - 1)
			from, last = i, d.text()
		}
	}
	end(int(r.Now))
	return strings.Join(runs, "; ")
}

func with(changes []change) *replica {
	r := follower()
	for _, c := range changes {
		c(r)
	}
	return r
}

// A "tick" is plain Raft. Its follower campaigns after an election timeout of them (paper, section
// 5.2), and its leader sends heartbeats and steps down without a majority (thesis, section 6.2).
func TestWhatEachTickDoes(t *testing.T) {
	for _, c := range []struct {
		name  string
		given []change
		ticks int
		want  string
	}{
		{"a silent leader on a node without pulses is replaced as in the paper",
			[]change{node(1, Connected)}, 60, "1-60 tick"},
		{"a silent leader on a living node is waited for, and others get the vote",
			nil, 60, "1-4 tick; 5 wake the leader, tick; 6-9 tick; 10 forget the leader; 11-49 nothing; 50-60 tick"},
		{"the leader of an earlier term is not waited for",
			[]change{func(r *replica) { r.Term, r.Leader = 8, 0 }}, 60, "1-60 tick"},
		{"a damaged replica campaigns after twenty timeouts",
			[]change{noLeader, damaged}, 219, "1-9 nothing; 10 forget the leader; 11-201 nothing; 202 campaign; 203-214 nothing; 215 campaign; 216-219 nothing"},
		{"a replica on a full disk campaigns after three",
			[]change{noLeader, fullDisk}, 39, "1-9 nothing; 10 forget the leader; 11-31 nothing; 32 campaign; 33-39 nothing"},
		{"the only voter campaigns although it is damaged",
			[]change{noLeader, damaged, onlyVoter}, 30, "1-30 tick"},
		{"a damaged follower says so",
			[]change{damaged, node(1, Connected)}, 9, "1-4 nothing; 5 report unfit; 6-9 nothing"},
		{"an early campaign is repeated",
			[]change{noLeader, campaigning}, 7, "1 tick; 2 tick, campaign; 3 tick; 4 tick, campaign; 5-7 tick"},
		{"a candidate waits for its votes",
			[]change{noLeader, campaigning, func(r *replica) { r.Role = Candidate }}, 7, "1-7 tick"},

		{"a busy leader leads as in the paper", []change{leads, busy}, 60, "1-60 tick"},
		{"one answer of two is a majority", []change{leads, busy, silent(0)}, 60, "1-60 tick"},
		{"a leader without answers is kept for five timeouts",
			[]change{leads, busy, silent(0), silent(1), func(r *replica) { r.Now = 40 }}, 20,
			"1-4 tick; 5 keep followers, tick; 6-60 tick"},
		{"a damaged leader hands over to the most advanced follower",
			[]change{leads, damaged, match(0, 39)}, 42, "1-20 tick; 21 tick, transfer to 3; 22-41 tick; 42 tick, transfer to 3"},
		{"a damaged leader stays if the others are unfit too",
			[]change{leads, damaged, reports(1), reports(3)}, 60, "1-60 tick"},
		{"a leader with a stalled log hands over", []change{leads, stalled}, 22, "1 tick, transfer to 1; 2-20 tick; 21 tick, transfer to 1; 22 tick"},
		{"but not if no node is faster", []change{leads, logHangs}, 60, "1-60 tick"},
		{"nor if the faster nodes are no majority", []change{leads, logHangs, func(r *replica) { r.Faster = []int32{1, 4} }}, 60, "1-60 tick"},
		{"and only to a faster node", []change{leads, func(r *replica) {
			r.Voters = []uint64{1, 2, 3, 4, 5}
			r.Members = append(r.Members, Member{4, 4}, Member{5, 5})
			r.Faster = []int32{3, 4, 5}
		}}, 1, "1 tick, transfer to 3"},
		{"an election has more time on a slow disk", []change{noLeader, func(r *replica) { r.WriteTicks = 15 }}, 10, "1-4 nothing; 5 tick; 6-9 nothing; 10 tick"},
		{"heartbeats do not wait for a slow disk", []change{leads, busy, func(r *replica) { r.WriteTicks = 15 }}, 10, "1-10 tick"},

		{"an idle leader sleeps", []change{leads}, 60, "1-10 tick; 11 sleep"},
		{"it sleeps without a node that is down", []change{leads, node(3, Down), silent(1), match(1, 0)}, 60, "1-10 tick; 11 sleep"},
		{"but not while raft counts its replica as active", []change{leads, node(3, Down)}, 60, "1-60 tick"},
		{"nor without a majority", []change{leads, learner(0), node(3, Down), silent(1)}, 60, "1-60 tick"},
		{"nor while a follower lacks an entry", []change{leads, match(1, 39)}, 60, "1-60 tick"},
		{"nor while a node sends no pulses", []change{leads, node(3, Connected)}, 60, "1-60 tick"},
		{"nor while a follower is unfit", []change{leads, reports(3)}, 60, "1-60 tick"},
		{"nor in a joint configuration", []change{leads, leaves}, 60, "1-60 tick"},
	} {
		if got := with(c.given).play(c.ticks); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func TestWhatEventsDo(t *testing.T) {
	start := func(r *replica) Decision { return r.Start(&r.Observation) }
	health := func(r *replica) Decision { return r.HealthChanged(&r.Observation) }
	dies := func(n int32) func(*replica) Decision {
		return func(r *replica) Decision { return r.LeaderGone(&r.Observation, n) }
	}
	asked := func(n int32) func(*replica) Decision {
		return func(r *replica) Decision { return r.TransferAsked(&r.Observation, n, Requested) }
	}
	for _, c := range []struct {
		name  string
		given []change
		event func(*replica) Decision
		want  string
	}{
		{"a replica starts as a follower", []change{noLeader}, start, "nothing"},
		{"the only voter need not wait", []change{noLeader, onlyVoter, damaged}, start, "campaign"},
		{"nor need the first leader of a new group", []change{noLeader, campaigning}, start, "campaign"},
		{"unless it is unfit", []change{noLeader, campaigning, fullDisk}, start, "nothing"},

		{"the lowest id succeeds a dead leader", nil, dies(1), "forget the leader, campaign"},
		{"a higher one waits", []change{func(r *replica) { r.Leader = 3 }}, dies(3), "forget the leader"},
		{"a damaged replica does not succeed", []change{damaged}, dies(1), "forget the leader"},
		{"nor does one that leaves", []change{leaves}, dies(1), "forget the leader"},
		{"a follower's death changes nothing", nil, dies(3), "nothing"},

		{"a follower has no leadership to give", nil, asked(3), "nothing"},
		{"a transfer goes where it is asked to", []change{leads, match(1, 30)}, asked(3), "transfer to 3"},
		{"or to the most advanced follower", []change{leads, match(0, 30)}, asked(anyNode), "transfer to 3"},
		{"never to a silent one", []change{leads, silent(1)}, asked(3), "nothing"},
		{"nor to an unfit one", []change{leads, reports(3)}, asked(3), "nothing"},
		{"unless the leader leaves the group", []change{leads, reports(3), leaves}, asked(3), "transfer to 3"},
		{"a leader that finds damage hands over at once", []change{leads, damaged}, health, "transfer to 1"},
	} {
		if got := c.event(with(c.given)).text(); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestATransferWithoutASuccessorIsTriedForOneTimeout(t *testing.T) {
	for wait, want := range map[int]string{9: "transfer to 3", 10: "nothing"} {
		r := with([]change{leads, busy, silent(1)})
		r.TransferAsked(&r.Observation, 3, Requested)
		r.play(wait)
		r.Now, r.Others[1].Active = r.Now+1, true
		if got := r.AfterTick(&r.Observation).text(); got != want {
			t.Errorf("the follower answers after %d ticks: got %s, want %s", wait, got, want)
		}
	}
}

func TestAnUnfitReplicaAcceptsOnlyFromALeaderThatLeaves(t *testing.T) {
	r := with([]change{damaged})
	if r.Accepts(&r.Observation, 1) {
		t.Error("it accepts from a leader that stays")
	}
	if r.Voters = []uint64{2, 3}; !r.Accepts(&r.Observation, 1) {
		t.Error("it refuses a leader that leaves")
	}
}

func TestANewLeaderWaitsForItsFirstResponses(t *testing.T) {
	r := with([]change{noLeader, busy})
	r.play(104)
	leads(r)
	r.Now++
	if d := r.Tick(&r.Observation); !d.Do.Has(KeepFollowers) {
		t.Errorf("got %s", d.text())
	}
}
