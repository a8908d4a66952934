package quiet

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

func TestWhichFollowersAcceptAnOfferToSleep(t *testing.T) {
	idle := Follower{Term: 2, LastIndex: 50, Settled: true, FromLeader: true}
	if !Accepts(Offer(2, 50), idle) || Accepts(Offer(2, 50)[:15], idle) {
		t.Error("an idle follower must accept an offer if it is complete")
	}

	for name, change := range map[string]func(*Follower){
		"in another term":        func(f *Follower) { f.Term++ },
		"with a shorter log":     func(f *Follower) { f.LastIndex-- },
		"with a longer log":      func(f *Follower) { f.LastIndex++ },
		"with unapplied entries": func(f *Follower) { f.Settled = false },
		"with work":              func(f *Follower) { f.Busy = true },
		"of another leader":      func(f *Follower) { f.FromLeader = false },
	} {
		f := idle
		change(&f)
		if Accepts(Offer(2, 50), f) {
			t.Errorf("a follower %s goes to sleep", name)
		}
	}
}

func TestSleepEndsByItself(t *testing.T) {
	for jitter, ticks := range map[uint64]uint64{0: WakeInterval, 5*WakeInterval - 1: 2*WakeInterval - 1} {
		var s Sleep
		began := s.Begin(0, jitter)
		beganAgain := s.Begin(100, jitter)
		if !began || beganAgain || s.Expired(100+ticks-1) || !s.Expired(100+ticks) {
			t.Errorf("jitter %d: began %v, then %v, as %+v", jitter, began, beganAgain, s)
		}

		woke := s.Wake()
		wokeAgain := s.Wake()
		if !woke || wokeAgain || s.Asleep() || s.Expired(100+ticks) {
			t.Errorf("jitter %d: woke %v, then %v, as %+v", jitter, woke, wokeAgain, s)
		}
	}
}

func TestWhichMessagesWake(t *testing.T) {
	ofRaft := func(kind raftpb.MessageType) *transport.Envelope {
		return &transport.Envelope{Kind: transport.KindRaft, Raft: &raftpb.Message{Type: &kind}}
	}

	for env, want := range map[*transport.Envelope]bool{
		{Kind: transport.KindWake}:      true,
		{Kind: transport.KindSleep}:     false,
		ofRaft(raftpb.MsgApp):           true,
		ofRaft(raftpb.MsgPreVote):       true,
		ofRaft(raftpb.MsgAppResp):       false,
		ofRaft(raftpb.MsgHeartbeatResp): false,
	} {
		if got := Wakes(env); got != want {
			t.Errorf("%+v: got %v", env, got)
		}
	}
}
