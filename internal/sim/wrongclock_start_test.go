package sim

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// The founder still has the only vote when all three machines boot. Its peers need a few seconds longer.
func TestASoleVoterWithAWrongClockWaitsForItsPeers(t *testing.T) {
	s := trial{newScript(1, 1, func(s *settings) { s.segment.RetentionAge = 0 }), t}
	t.Cleanup(s.Close)
	s.must(s.Run(time.Second))
	s.must(s.Topic("t", 1, 1, "delete"))
	s.setConfigAt(1, "retention.ms", "3600000")
	_, err := s.Put(1, "t", "young")
	s.must(err)
	for range 2 {
		id, err := s.Join()
		s.must(err)
		s.Kill(id)
		s.must(s.Run(5 * time.Second))
	}
	s.w.Nodes[0].Process.Core.Metadata().CheckpointNow() // as before an orderly stop
	s.must(s.Topic("later", 1, 1, "delete", 1))
	s.Kill(1)
	s.w.Nodes[0].JumpClock(8 * time.Hour)
	for _, n := range s.w.Nodes {
		n.Boot(-1, vfs.LoseUnsynced())
		s.must(s.Run(10 * time.Second))
	}
	if s.replica(s.w.Nodes[0], "t").LogStart() != 0 {
		t.Fatal("a record of a minute was deleted, with a retention of an hour")
	}
}

// Node 1 has the correct time, and the topic's only replica.
func TestRetentionGoesOnAfterAStartBesideAClockThatIsAhead(t *testing.T) {
	const year = 365 * 24 * time.Hour
	s := trial{newScript(3, 1, func(s *settings) { s.segment.RetentionAge = 0 }), t}
	t.Cleanup(s.Close)
	s.must(s.Run(time.Second))
	s.must(s.Topic("t", 1, 1, "delete", 1))
	s.setConfigAt(1, "message.timestamp.type", "LogAppendTime")
	for _, n := range s.w.Nodes {
		s.Kill(n.ID)
	}
	s.w.Nodes[1].JumpClock(year)
	s.w.Nodes[0].Boot(-1, vfs.LoseUnsynced())
	s.w.Nodes[1].Boot(-1, vfs.LoseUnsynced())
	s.must(s.Run(10 * time.Second))
	_, err := s.Put(1, "t", "first")
	s.must(err)
	s.w.Nodes[1].JumpClock(-year)
	s.must(s.Start(3))
	s.must(s.Run(10 * time.Second))
	_, err = s.Put(1, "t", "second")
	s.must(err)
	s.setConfigAt(1, "retention.ms", "5000")
	p := s.replica(s.w.Nodes[0], "t")
	if !s.w.Run(2*time.Minute, func() bool { return p.LogStart() == 2 }) {
		t.Fatal("records are kept for minutes, with a retention of five seconds and correct clocks")
	}
}
