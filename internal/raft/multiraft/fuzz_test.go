package multiraft

import (
	"encoding/binary"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

// FuzzEnvelopes gives a node messages that a faulty peer could send: raft's with any fields, and
// others with any body. They may fence the replica that they are for. They must not stop the
// process or another Raft group.
func FuzzEnvelopes(f *testing.F) {
	msg := func(m *raftpb.Message) []byte {
		b, err := proto.Marshal(m)
		if err != nil {
			f.Fatal(err)
		}
		return b
	}
	for _, m := range []*raftpb.Message{
		{Type: raftpb.MsgHeartbeat.Enum(), Term: new(uint64(3)), Commit: new(uint64(1 << 40))},
		{Type: raftpb.MsgApp.Enum(), Term: new(uint64(3)), LogTerm: new(uint64(1)), Index: new(uint64(1)), Commit: new(uint64(2)),
			Entries: []*raftpb.Entry{{Term: new(uint64(3)), Index: new(uint64(2)), Data: []byte("x")}}},
		{Type: raftpb.MsgApp.Enum(), Term: new(uint64(3)), LogTerm: new(uint64(1)), Index: new(uint64(1)), Commit: new(uint64(9)),
			Entries: []*raftpb.Entry{{Term: new(uint64(3)), Index: new(uint64(2)), Type: raftpb.EntryConfChangeV2.Enum(), Data: []byte{0xff}}}},
		{Type: raftpb.MsgAppResp.Enum(), Term: new(uint64(1)), Index: new(uint64(1 << 50))},
		{Type: raftpb.MsgSnap.Enum(), Term: new(uint64(3)), Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(9)), Term: new(uint64(2)),
			ConfState: &raftpb.ConfState{Voters: []uint64{99}}}}},
		{Type: raftpb.MsgTimeoutNow.Enum(), Term: new(uint64(1))},
	} {
		f.Add(byte(transport.KindRaft), msg(m), true)
		f.Add(byte(transport.KindRaft), msg(m), false)
	}
	for kind := byte(2); kind < 9; kind++ {
		f.Add(kind, []byte{1}, true)
	}
	f.Fuzz(func(t *testing.T, kind byte, body []byte, toLeader bool) {
		c := newCluster(t, 3)
		const other = testGroup + 1
		for _, id := range c.order {
			c.register(id, other, false)
		}
		l := c.leader()
		victim := l
		if !toLeader {
			victim = c.others(l)[0]
		}
		from := c.others(victim)[0]
		env := transport.Envelope{Kind: transport.Kind(kind), Group: testGroup, From: replicaOf(from), To: replicaOf(victim), Body: body}
		if env.Kind == transport.KindRaft {
			env.Raft = &raftpb.Message{}
			if proto.Unmarshal(body, env.Raft) != nil {
				return
			}
			env.Body = nil
			env.Raft.From, env.Raft.To = new(env.From), new(env.To)
			if env.Raft.Snapshot != nil && len(env.Raft.Snapshot.Data) < 16 { // listSM could not decode it
				env.Raft.Snapshot.Data = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, env.Raft.Snapshot.GetMetadata().GetIndex()),
					env.Raft.Snapshot.GetMetadata().GetTerm())
			}
		}
		c.nodes[victim].svc.HandleEnvelopes(from, []transport.Envelope{env})
		c.settle()
		c.tick(3)
		var led int32
		for range 100 {
			for _, id := range c.order {
				if r, ok := c.nodes[id].svc.Group(other); ok && r.Status().Ready {
					led = id
				}
			}
			if led != 0 {
				break
			}
			c.tick(1)
			c.settle()
		}
		if led == 0 {
			t.Fatal("the other group has no leader any more")
		}
		r, _ := c.nodes[led].svc.Group(other)
		var done error
		answered := false
		r.Enqueue(&RawProposal{Data: []byte("still here"), OnDone: func(err error) { done, answered = err, true }})
		c.settle()
		if !answered || done != nil {
			t.Fatalf("the other group takes nothing any more: answered %v, %v", answered, done)
		}
	})
}
