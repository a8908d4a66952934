package roster

import (
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// outbox records the messages that are sent.
type outbox []string

func (o *outbox) Send(node int32, env transport.Envelope) {
	*o = append(*o, fmt.Sprintf("group %d: %d to %d on %d", env.Group, env.From, env.To, node))
}

// newRoster returns the roster of replica 1. Replica 4 replaces replica 3 on the same node.
func newRoster(out *outbox) *Roster {
	return New(7, 1, out, []leadership.Member{
		{Replica: 1, Node: 0}, {Replica: 2, Node: 20}, {Replica: 3, Node: 30}, {Replica: 4, Node: 30},
	})
}

func TestReplicasAreFoundOnTheirNodes(t *testing.T) {
	r := newRoster(nil)
	for replica, want := range map[uint64]int32{1: 0, 4: 30, 5: NoNode, 0: NoNode} {
		if node, ok := r.NodeOf(replica); node != want || ok != (want != NoNode) {
			t.Errorf("replica %d is on node %d (%v), want %d", replica, node, ok, want)
		}
	}

	for node, want := range map[int32]uint64{0: 1, 20: 0, 30: 4, NoNode: 0} {
		if got := r.VoterOn(node, []uint64{1, 4}); got != want {
			t.Errorf("the voter on node %d is %d, want %d", node, got, want)
		}
	}
}

func TestMembersThatWereReturnedNeverChange(t *testing.T) {
	r := newRoster(nil)
	before := r.Members()

	next := []leadership.Member{{Replica: 9, Node: 90}}
	r.Set(next)
	next[0].Node = 91

	if before[0].Replica != 1 || r.Members()[0].Node != 90 {
		t.Errorf("the members were %v, and are %v", before, r.Members())
	}
}

func TestWhoGetsAMessage(t *testing.T) {
	nodes := map[int32]leadership.NodeState{0: leadership.Alive, 20: leadership.Alive, 30: leadership.Connected}
	for name, c := range map[string]struct {
		send func(*Roster)
		want []string
	}{
		"all peers": {
			func(r *Roster) {
				for _, p := range r.Peers() {
					p.Send(transport.KindWake, nil)
				}
			},
			[]string{"group 7: 1 to 2 on 20", "group 7: 1 to 3 on 30", "group 7: 1 to 4 on 30"},
		},
		"the peers on live nodes": {
			func(r *Roster) { r.SendToLive(nodes, transport.KindWake, nil) },
			[]string{"group 7: 1 to 2 on 20"},
		},
	} {
		var out outbox
		c.send(newRoster(&out))
		if !slices.Equal(out, c.want) {
			t.Errorf("%s: sent %q, want %q", name, out, c.want)
		}
	}
}

func TestOwnResponsesAreReturnedAndThoseToStrangersDropped(t *testing.T) {
	var out outbox
	r := newRoster(&out)
	toSelf := r.Message(raftpb.MsgAppResp, 1, 5)
	toStranger := r.Message(raftpb.MsgAppResp, 9, 5)
	toMember := r.Message(raftpb.MsgAppResp, 2, 5)

	own := r.SendOthers([]*raftpb.Message{toStranger, toSelf, toMember})

	if len(own) != 1 || own[0] != toSelf || !slices.Equal(out, []string{"group 7: 1 to 2 on 20"}) {
		t.Errorf("returned %v, and sent %q", own, out)
	}
}
