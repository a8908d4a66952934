package sim

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// A node with a wrong clock does not join because its question for the time got no answer. In a
// cluster of two, no node would notice the clock later, and retention would delete young records.
func TestAWrongClockDoesNotJoinWhileTheClusterStalls(t *testing.T) {
	walks(t, 2, func(w *walk) {
		w.start(1, nil)
		w.must(w.Run(5 * time.Second))
		n := w.w.AddNode()
		n.JumpClock(48 * time.Hour)
		n.Boot(-1, vfs.LoseUnsynced())
		for range 5 {
			w.must(w.Run(2 * time.Second))
			if w.registered(n) {
				w.t.Fatal("node 2 has joined with a clock that is two days ahead")
			}
			w.w.Nodes[0].PauseFor(7 * time.Second)
			w.must(w.Run(7 * time.Second))
		}
		n.JumpClock(-48 * time.Hour)
		w.within(time.Minute, "node 2 joins with the right time", func() bool { return w.registered(n) })
	})
}

// The nodes of a cluster of two follow their own clocks. That ends as soon as a third has joined, even while the last
// comparison still waits for a paused node.
func TestAClockThatJumpsRightAfterTheThirdNodeHasJoinedIsOutvoted(t *testing.T) {
	for name, paused := range map[string]bool{"all run": false, "node 2 is paused": true} {
		t.Run(name, func(t *testing.T) {
			s := trial{newScript(1, 1, func(*settings) {}), t}
			t.Cleanup(s.Close)
			s.must(s.Run(time.Second))
			_, err := s.Join()
			s.must(err)
			s.must(s.Run(time.Second))
			s.must(s.Topic("t", 1, 2, "delete", 1, 2))
			if paused {
				s.w.Nodes[1].PauseFor(30 * time.Second)
			}

			_, err = s.Join()
			s.must(err)
			s.must(s.Run(100 * time.Millisecond))
			s.w.SetWrongClock(s.w.Nodes[0], 2*time.Hour)
			s.must(s.Run(10 * time.Second))
		})
	}
}

// withYoungRecord starts nodes with a topic that keeps records for a day, and has one record.
func withYoungRecord(t *testing.T, nodes int) trial {
	s := trial{newScript(nodes, 1, func(s *settings) { s.segment.RetentionAge = 0 }), t}
	t.Cleanup(s.Close)
	s.must(s.Run(time.Second))
	s.must(s.Topic("t", 1, 3, "delete", 1, 2, 3))
	s.lead(1, "t")
	s.setConfig("retention.ms", "86400000")
	if got, err := s.Put(1, "t", "young"); err != nil || got != "offset 0" {
		t.Fatal(got, err)
	}
	return s
}

// offerLead asks the leader of the topic t to hand over to node 3, for some seconds. It reports
// whether node 3 leads in the end, and fails if the topic has lost its record.
func (s trial) offerLead(seconds int) bool {
	s.t.Helper()
	for range seconds {
		if node, _, ok := s.leads("t"); ok && node != 3 {
			n := s.w.Nodes[node-1]
			r, _ := n.Process.Core.RaftGroups().Group(s.replica(n, "t").Group())
			r.TransferLeadership(3)
			s.w.Recheck(n.Process)
		}
		s.must(s.Run(time.Second))
	}
	if s.replica(s.w.Nodes[0], "t").LogStart() != 0 {
		s.t.Fatal("a record of a few minutes was deleted, with a retention of a day")
	}
	node, _, _ := s.leads("t")
	return node == 3
}

// The only other node that answers has another time. That does not make a wrong clock right.
func TestAWrongClockStaysWrongWhileANodeIsDown(t *testing.T) {
	long.Test(t)
	s := withYoungRecord(t, 3)
	s.w.Nodes[2].JumpClock(48 * time.Hour)
	s.must(s.Run(40 * time.Second))
	s.Kill(2)
	if s.offerLead(50) {
		t.Fatal("node 3 leads with a wrong clock")
	}
	s.w.Nodes[2].JumpClock(-48 * time.Hour)
	if !s.offerLead(20) {
		t.Fatal("node 3 does not lead with the right time")
	}
}

// A node has no connections yet when it first compares its clock.
func TestANodeThatStartsWithAWrongClockDeletesNoRecords(t *testing.T) {
	s := withYoungRecord(t, 3)
	s.Kill(3)
	s.w.Nodes[2].JumpClock(48 * time.Hour)
	s.must(s.Start(3))
	if s.offerLead(20) {
		t.Fatal("node 3 leads with a wrong clock")
	}
}

// Retention runs before the next comparison of the clocks.
func TestALeaderWhoseClockJumpsDeletesNoRecords(t *testing.T) {
	s := withYoungRecord(t, 3)
	s.lead(3, "t")
	s.must(s.Run(35 * time.Second))
	s.w.Nodes[2].JumpClock(48 * time.Hour)
	if s.offerLead(40) {
		t.Fatal("node 3 leads with a wrong clock")
	}
}

// Three right clocks outvote two that are wrong alike.
func TestTwoWrongClocksOfFiveDeleteNoRecords(t *testing.T) {
	long.Test(t)
	s := withYoungRecord(t, 5)
	s.w.Nodes[2].JumpClock(48 * time.Hour)
	s.w.Nodes[3].JumpClock(48 * time.Hour)
	s.must(s.Run(40 * time.Second))
	if s.offerLead(20) {
		t.Fatal("node 3 leads with a wrong clock")
	}
}

// The offsets of a group without members expire by the coordinator's clock.
func TestACoordinatorWhoseClockJumpsDeletesNoOffsets(t *testing.T) {
	long.Test(t)
	s := trial{newScript(3, 1, func(s *settings) { s.retention = 24 * time.Hour }), t}
	t.Cleanup(s.Close)
	s.must(s.Run(time.Second))
	s.must(s.Topic("t", 1, 3, "delete"))
	_, err := s.Keep("g", "t", 1)
	s.must(err)
	want, err := s.Offsets("g")
	s.must(err)
	for _, n := range s.w.Nodes { // one of them is the coordinator
		s.must(s.Run(35 * time.Second))
		n.JumpClock(48 * time.Hour)
		s.must(s.Run(15 * time.Second))
		n.JumpClock(-48 * time.Hour)
	}
	if got, err := s.Offsets("g"); err != nil || got != want {
		t.Fatalf("the offsets are %q (%v), and were %q", got, err, want)
	}
}

// Two nodes have joined and were lost, one after the other, so the founder still decides alone. It
// restarts, and has no clock to compare its own with.
func TestRetentionGoesOnBesideLostNodesWithoutAVote(t *testing.T) {
	s := trial{newScript(1, 1, func(s *settings) { s.segment.RetentionAge = 0 }), t}
	t.Cleanup(s.Close)
	s.must(s.Run(time.Second))
	s.must(s.Topic("t", 1, 1, "delete"))
	for range 2 {
		id, err := s.Join()
		s.must(err)
		s.Kill(id)
		s.must(s.Run(5 * time.Second))
	}
	s.w.Nodes[0].Process.Core.Metadata().CheckpointNow() // as before an orderly stop
	s.must(s.Topic("later", 1, 1, "delete", 1))
	s.Kill(1)
	s.must(s.Start(1))
	s.serves(1)
	s.setConfigAt(1, "retention.ms", "5000")
	if got, err := s.Put(1, "t", "old"); err != nil || got != "offset 0" {
		t.Fatal(got, err)
	}
	p := s.replica(s.w.Nodes[0], "t")
	if !s.w.Run(5*time.Minute, func() bool { return p.LogStart() == 1 }) {
		t.Fatal("a record is kept for minutes, with a retention of five seconds")
	}
}

// Each case has a record and a committed offset that are kept for a day.
func TestNothingExpiresByOneWrongClock(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for name, c := range map[string]struct {
		nodes   int
		skew    time.Duration
		restart []int32 // the nodes that start again after all were killed
	}{
		"a single node jumps ahead":          {1, year, nil},
		"a single node boots ahead":          {1, year, []int32{1}},
		"one of two jumps ahead":             {2, year, nil},
		"one of three jumps back":            {3, -year, nil},
		"one of three boots behind":          {3, -year, []int32{1, 2, 3}},
		"one boots ahead, and one is absent": {3, year, []int32{1, 2}},
	} {
		t.Run(name, func(t *testing.T) {
			s := trial{newScript(c.nodes, 1, func(s *settings) { s.segment.RetentionAge, s.retention = 24*time.Hour, 24*time.Hour }), t}
			t.Cleanup(s.Close)
			s.must(s.Run(time.Second))
			s.must(s.Topic("t", 1, 1, "delete", 1))
			_, err := s.Put(1, "t", "young")
			s.must(err)
			if c.skew < 0 {
				s.w.Nodes[0].JumpClock(c.skew)
			}
			_, err = s.Keep("g", "t", 1)
			s.must(err)
			want, err := s.Offsets("g")
			s.must(err)
			for _, n := range s.w.Nodes {
				if c.restart != nil {
					s.Kill(n.ID)
				}
			}
			s.w.Nodes[0].JumpClock(max(c.skew, 0))
			for _, id := range c.restart {
				s.w.Nodes[id-1].Boot(-1, vfs.LoseUnsynced())
			}
			s.must(s.Run(30 * time.Second))
			if s.replica(s.w.Nodes[0], "t").LogStart() != 0 {
				t.Error("the record was deleted")
			}
			if got, err := s.Offsets("g"); err != nil || got != want {
				t.Errorf("the offsets are %q (%v), and were %q", got, err, want)
			}
			_, err = s.Put(1, "t", "later")
			s.must(err)
		})
	}
}
