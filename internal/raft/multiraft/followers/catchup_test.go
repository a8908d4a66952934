package followers

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/roster"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// outbox records the messages that are sent.
type outbox []transport.Envelope

func (o *outbox) Send(_ int32, env transport.Envelope) { *o = append(*o, env) }

// offer returns a leader's offer of a snapshot, and its address.
func (o *outbox) offer(leader, index uint64) (*raftpb.Message, roster.Peer) {
	snapshot := &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: &index}}
	return &raftpb.Message{From: &leader, Snapshot: snapshot}, roster.NewPeer(0, 7, 9, leader, o)
}

func TestWhichOfferReplacesTheAttemptUnderWay(t *testing.T) {
	// Leader 1 has offered index 50.
	for name, c := range map[string]struct {
		leader, index        uint64
		installing, replaces bool
	}{
		"the same one":           {leader: 1, index: 50},
		"an earlier one":         {leader: 1, index: 49},
		"a later one":            {leader: 1, index: 51, replaces: true},
		"another leader's":       {leader: 2, index: 49, replaces: true},
		"during an installation": {leader: 2, index: 51, installing: true},
	} {
		var out outbox
		var catchUp CatchUp
		first := catchUp.Begin(out.offer(1, 50))
		catchUp.SetInstalling(c.installing)

		second := catchUp.Begin(out.offer(c.leader, c.index))
		firstIsCurrent := catchUp.End(first)

		if (second != nil) != c.replaces || firstIsCurrent == c.replaces {
			t.Errorf("%s: began %v, and the first attempt is current: %v", name, second, firstIsCurrent)
		}
		if catchUp.Copying() != (c.replaces || c.installing) {
			t.Errorf("%s: copying is %v", name, catchUp.Copying())
		}
	}
}

func TestReportsKeepTheLeadersAttemptAlive(t *testing.T) {
	var out outbox
	var catchUp CatchUp
	leader := newTracker(&world{})
	leader.SnapshotOffered(9, 0)
	attempt := catchUp.Begin(out.offer(1, 50))

	const fetchTicks = 2 * SnapshotTimeout
	for now := range uint64(4 * SnapshotTimeout) {
		if now == fetchTicks {
			catchUp.End(attempt)
		}
		catchUp.Tick(now)
		for _, env := range out {
			leader.SnapshotReported(env.From, env.Body, now)
		}
		out = nil

		if failed := leader.ExpireSnapshots(now); len(failed) > 0 && now <= fetchTicks {
			t.Fatalf("the leader has given up at tick %d", now)
		}
	}

	if leader.AwaitsSnapshot() {
		t.Error("the reports have gone on after the attempt")
	}
}

func TestTheLastRequestForAnAllowanceIsAnswered(t *testing.T) {
	var out outbox
	var catchUp CatchUp
	catchUp.Asked(roster.NewPeer(0, 7, 9, 1, &out), 100)
	catchUp.Asked(roster.NewPeer(0, 7, 9, 2, &out), 200)
	if catchUp.Wanted() != 200 || !catchUp.Busy() {
		t.Fatalf("%d bytes are wanted, and busy is %v", catchUp.Wanted(), catchUp.Busy())
	}

	catchUp.Grant(150)

	answer, _ := DecodeAllowance(out[0].Body)
	if out[0].To != 2 || answer != (AllowanceMessage{Kind: Give, Bytes: 150}) || catchUp.Busy() {
		t.Errorf("sent %+v to %d, and busy is %v", answer, out[0].To, catchUp.Busy())
	}
}
