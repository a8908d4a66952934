package controller

import (
	"context"
	"errors"
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

// sealed adds the header with the checksum to the bytes of a message.
func sealed(body []byte) []byte {
	b := append([]byte(magicCall+"\x00\x00\x00\x00"), body...)
	putCRC(b)
	return b
}

// FuzzCall sends the controller arbitrary calls with a correct checksum. A leader must answer or
// refuse them, and its state must still encode and decode.
func FuzzCall(f *testing.F) {
	id := uuid.UUID{9}
	for _, a := range []*controllerpb.Ask{
		{Id: id[:], What: &controllerpb.Ask_Barrier{Barrier: &controllerpb.Barrier{}}},
		{Id: id[:], What: &controllerpb.Ask_ProducerIds{ProducerIds: &controllerpb.AskProducerIDs{Count: 10}}},
		{Id: id[:], What: &controllerpb.Ask_CreateTopics{CreateTopics: &controllerpb.AskCreateTopics{Topics: []*controllerpb.AskCreateTopics_Topic{
			{Name: "t", Partitions: 2, ReplicationFactor: 3}, {Name: "u", Partitions: -1, ReplicationFactor: -1}}}}},
		{Id: id[:], What: &controllerpb.Ask_ChangeUsers{ChangeUsers: &controllerpb.AskChangeUsers{First: true, Changes: []*controllerpb.AskChangeUsers_Change{
			{Credential: credentialProto("a", auth.SCRAM256, credential("x"))}}}}},
		{Id: id[:], What: &controllerpb.Ask_CreateAcls{CreateAcls: &controllerpb.AskCreateACLs{Acls: []*controllerpb.ACL{aclProto(readACL("t"))}}}},
		{Id: id[:], What: &controllerpb.Ask_DeleteAcls{DeleteAcls: &controllerpb.AskDeleteACLs{
			Filters: []*controllerpb.AskDeleteACLs_Filter{{ResourceType: 1, Pattern: 2, Operation: 1, Permission: 1}}}}},
		{Id: id[:], What: &controllerpb.Ask_RegisterNode{RegisterNode: nodeProto(testImage(5).Nodes[5])}},
	} {
		b, err := encodeFrame(magicCall, a)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b[frameHeaderBytes:])
	}
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, body []byte) {
		fc := newFakeCluster(t, testImage(4), 1)
		c := fc.ctl(1)
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		answer, err := c.HandleCall(ctx, 2, rpc.MethodController, sealed(body))
		if err != nil {
			var corrupt *CorruptError
			if !errors.As(err, &corrupt) {
				t.Fatalf("not damage: %v", err)
			}
			return
		}
		var ans controllerpb.Answer
		if err := decodeFrame(magicCall, "call", answer, &ans); err != nil {
			t.Fatalf("an answer that can't be read: %v", err)
		}
		_ = answerError(&ans)
		state, err := EncodeImage(c.machine.Image())
		if err != nil {
			t.Fatalf("a state that can't be encoded: %v", err)
		}
		if _, err := DecodeImage(state); err != nil {
			t.Fatalf("a state that can't be read back: %v", err)
		}
	})
}

// FuzzAnswer gives the controller arbitrary answers from another node. Each must be an answer or an
// error.
func FuzzAnswer(f *testing.F) {
	for _, ans := range []*controllerpb.Answer{{Status: statusNotLeader, Leader: 3}, {Status: statusRejected, Error: &controllerpb.Error{Message: "no"}}} {
		b, err := encodeFrame(magicCall, ans)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(b[frameHeaderBytes:])
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		var ans controllerpb.Answer
		if err := decodeFrame(magicCall, "call", sealed(body), &ans); err != nil {
			return
		}
		if err := answerError(&ans); (err == nil) != (ans.Status == statusDone) {
			t.Fatalf("status %d: %v", ans.Status, err)
		}
	})
}
