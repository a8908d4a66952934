package timesync

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// cluster has three monitors that ask each other. Its time passes only when the test says so.
type cluster struct {
	t       *testing.T
	correct time.Time
	nodes   map[int32]*member
}

// member is a machine of a cluster. Its Monitor is nil while the node is down.
type member struct {
	clock.System
	*Monitor
	cluster *cluster
	disk    *vfs.Mem
	skew    time.Duration // moves the wall clock only
	drift   time.Duration // moves the monotonic clock too
}

func (m *member) Now() time.Time { return clock.ShiftWall(m.cluster.correct.Add(m.drift), m.skew) }

// newCluster returns three running nodes that have confirmed the time.
func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, correct: time.Now(), nodes: map[int32]*member{}}
	for id := int32(1); id <= 3; id++ {
		c.nodes[id] = &member{cluster: c, disk: vfs.NewMem(1)}
	}
	c.start(1, 2, 3)
	c.pass(0)
	return c
}

func (c *cluster) PeerVersion(node int32) uint32 {
	if c.nodes[node].Monitor == nil {
		return 0
	}
	return transport.ProtocolVersion
}

func (c *cluster) Call(_ context.Context, node int32, _ uint16, _ []byte) ([]byte, error) {
	return c.nodes[node].Report(), nil
}

func (c *cluster) start(ids ...int32) {
	for _, id := range ids {
		m := c.nodes[id]
		m.Monitor = Open(Config{
			Node: id, Machine: m, FS: m.disk, Dir: "/", Peers: c, Logger: slog.New(slog.DiscardHandler),
			Nodes:     func() []int32 { return []int32{1, 2, 3} },
			SoleVoter: func(context.Context) bool { return false },
			Delay:     func() time.Duration { return time.Hour },
			OnWrong:   func(bool) {},
		})
		m.Registered()
	}
}

func (c *cluster) stop(ids ...int32) {
	ctx, cancel := context.WithCancel(c.t.Context())
	cancel()
	for _, id := range ids {
		c.nodes[id].Run(ctx)
		c.nodes[id].Monitor = nil
	}
}

// pass lets time pass, and has each running node compare the clocks.
func (c *cluster) pass(d time.Duration) {
	c.correct = c.correct.Add(d)
	for id := int32(1); id <= 3; id++ {
		if m := c.nodes[id]; m.Monitor != nil {
			m.compare(c.t.Context())
		}
	}
}

// wantNothingEarly checks the guarantee on a node.
func (c *cluster) wantNothingEarly(id int32) {
	c.t.Helper()
	trusted, correct := c.nodes[id].Clock(), c.correct.Round(0)
	if ahead := clock.Expiry(trusted).Sub(correct); ahead > 2*tolerance {
		c.t.Errorf("node %d deletes by a time that is %v ahead", id, ahead.Round(time.Second))
	}
	if behind := correct.Sub(trusted.Now()); behind > 2*tolerance {
		c.t.Errorf("node %d stamps records with a time that is %v behind", id, behind.Round(time.Second))
	}
}

// By default chrony slews a clock by up to a twelfth, which moves the monotonic clock too.
func TestAFastClockMovesNoOtherWhileANodeIsDown(t *testing.T) {
	for name, gain := range map[string]func(*member){
		"slewed":      func(m *member) { m.drift += interval / 12 },
		"small steps": func(m *member) { m.skew += interval / 12 },
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.stop(3)
			for range 3 * time.Hour / interval {
				gain(c.nodes[1])
				c.pass(interval)
			}
			c.wantNothingEarly(1)
			c.wantNothingEarly(2)
			if s := c.nodes[2].Status(); s.Confirmed && s.Skew().Abs() > MaxSkew {
				t.Errorf("node 2 takes its correct clock for wrong by %v", s.Skew().Round(time.Second))
			}
		})
	}
}

// Both clocks of a virtual machine stop while it is paused. Node 2 has saved a later time.
func TestAStartingNodeDoesNotTakeTheTimeOfAPausedMachine(t *testing.T) {
	for _, pause := range []time.Duration{day, 40 * day} {
		c := newCluster(t)
		paused := c.nodes[1].Monitor
		c.nodes[1].Monitor = nil
		c.pass(pause)
		c.stop(2, 3)
		c.nodes[1].Monitor, c.nodes[1].drift = paused, -pause
		c.start(2)
		c.pass(interval)
		c.pass(interval)
		c.wantNothingEarly(2)
	}
}

// Neither the log, the status nor an alert reports so small a skew.
func TestTwoSecondsOfSkewDoNotStopBackupsAndCompaction(t *testing.T) {
	c := newCluster(t)
	c.stop(1, 2, 3)
	c.nodes[1].skew = 2 * time.Second
	c.start(1, 2)
	c.pass(0)
	c.pass(day)
	if !c.nodes[2].Settled() {
		t.Error("scheduled backups and compaction still wait after a day")
	}
}

// driftApart stops node 3, and lets node 1 gain five seconds on node 2.
func (c *cluster) driftApart() {
	c.stop(3)
	for range 12 {
		c.nodes[1].drift += interval / 12
		c.pass(interval)
	}
}

func TestAnImplausibleClockIsIgnoredAtAStartDuringADispute(t *testing.T) {
	for _, skew := range []time.Duration{-year, year} {
		c := newCluster(t)
		c.driftApart()
		c.nodes[1].skew = skew
		for _, restarted := range [][]int32{{1}, {1, 2}} {
			c.stop(restarted...)
			c.start(restarted...)
			c.pass(interval)
			c.pass(interval)
			if off := c.nodes[2].Clock().Now().Sub(c.correct.Round(0)); off.Abs() > MaxSkew {
				t.Errorf("after a restart of %v, the timestamps of node 2 are off by %v", restarted, off.Round(time.Hour))
			}
		}
	}
}

// No peer has seen node 1 run fast or stand still, so nobody has disputed its time.
func TestAStartingNodeDoesNotTakeTheTimeOfANodeThatDriftedAlone(t *testing.T) {
	for name, drift := range map[string]time.Duration{"slewed": day / 12, "paused": -day} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.stop(2, 3)
			c.nodes[1].drift = drift
			c.pass(day)
			c.start(2)
			c.pass(interval)
			c.pass(interval)
			c.wantNothingEarly(1)
			c.wantNothingEarly(2)
		})
	}
}

// Node 1's clock is just close enough to dispute the time of node 2. A node then starts, and reaches node 1 alone.
func TestADisputeDoesNotConfirmAWrongClock(t *testing.T) {
	for _, sign := range []time.Duration{1, -1} {
		for _, starter := range []int32{2, 3} {
			c := newCluster(t)
			c.stop(1, 3)
			c.nodes[3].disk = vfs.NewMem(1)
			c.nodes[1].skew = sign * (longOutage - time.Second/2)
			c.start(1)
			c.pass(interval)

			c.stop(2)
			c.nodes[starter].skew = -sign * time.Second
			c.pass(day)
			c.start(starter)
			c.pass(interval)
			c.wantNothingEarly(1)
			c.wantNothingEarly(starter)
		}
	}
}

// slew lets node 1 run fast by a twelfth.
func (c *cluster) slew(d time.Duration) {
	for range d / time.Hour {
		c.nodes[1].drift += time.Hour / 12
		c.pass(time.Hour)
	}
}

func TestTheTimeThatAFastClockHasSavedRulesOutNoOther(t *testing.T) {
	for name, history := range map[string]func(*cluster){
		"it restarts first": func(c *cluster) {
			c.stop(1)
			c.start(1)
			c.slew(12 * time.Hour)
			c.stop(2)
			c.start(2)
		},
		"both restart at once": func(c *cluster) {
			c.stop(1, 2)
			c.start(1, 2)
			c.slew(12 * time.Hour)
		},
		"it runs alone": func(c *cluster) {
			c.stop(2)
			c.slew(12 * time.Hour)
			c.stop(1)
			c.start(1, 2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.driftApart()
			history(c)
			c.pass(interval)
			c.pass(interval)
			c.wantNothingEarly(1)
			c.wantNothingEarly(2)
		})
	}
}

// A node that saved no time during the dispute would take its correct clock for too late.
func TestALongDisputeDoesNotCountAsDowntime(t *testing.T) {
	for _, restarted := range [][]int32{{2}, {1, 2}} {
		c := newCluster(t)
		c.driftApart()
		c.stop(restarted...)
		c.start(restarted...)
		c.pass(interval)
		c.pass(longOutage + day)

		c.stop(1, 2)
		c.nodes[1].skew = -7 * day
		c.start(1, 2)
		c.pass(interval)
		c.wantNothingEarly(2)
	}
}

func TestAJumpDuringADisputeMovesNoTimestamps(t *testing.T) {
	c := newCluster(t)
	c.stop(1, 3)
	c.nodes[1].skew = 2 * time.Second
	c.start(1)
	c.pass(interval)

	c.nodes[1].skew = 20 * day
	c.pass(interval)
	c.pass(interval)
	for id := int32(1); id <= 2; id++ {
		if off := c.nodes[id].Clock().Now().Sub(c.correct.Round(0)); off > MaxSkew {
			t.Errorf("the timestamps of node %d are %v ahead", id, off.Round(time.Hour))
		}
	}
}

// The cluster was off for so long that the correct clock looks too late. The wrong one does not fit either.
func TestAClockBeforeTheSavedTimeRulesOutNoOther(t *testing.T) {
	c := newCluster(t)
	c.stop(1, 2, 3)
	c.pass(35 * day)
	c.nodes[1].skew = -35*day - time.Hour
	c.start(1, 2)
	c.pass(interval)
	c.wantNothingEarly(1)
	c.wantNothingEarly(2)
}

// A machine without a battery boots with the time of its shutdown.
func TestANodeReturnsAfterFortyDaysWithAClockThatHasStoodStill(t *testing.T) {
	for name, peerRestarts := range map[string]bool{"beside a running peer": false, "beside a starting peer": true} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.stop(1)
			c.pass(40 * day)
			c.stop(3)
			if peerRestarts {
				c.stop(2)
				c.start(2)
			}

			c.nodes[1].skew = -40 * day
			c.start(1)
			c.pass(interval)
			c.pass(interval)
			c.wantNothingEarly(1)
			c.wantNothingEarly(2)
			if !peerRestarts && !c.nodes[1].Status().Confirmed {
				t.Error("node 1 disputes the time of its running peer")
			}
		})
	}
}
