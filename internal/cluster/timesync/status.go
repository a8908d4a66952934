package timesync

import (
	"cmp"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/config"
)

// Status describes the cluster's clocks at the last comparison.
type Status struct {
	// Confirmed says that the cluster agrees on the time. Otherwise it is unknown which of two
	// different clocks is right.
	Confirmed bool
	// Nodes has this node first, and then the peers that have responded, in ascending order.
	Nodes []NodeStatus
}

// NodeStatus describes one node's clock.
type NodeStatus struct {
	Node int32
	// Skew is how far the machine's clock is ahead of the confirmed time. Without a confirmed time, the reference is
	// this node's machine clock.
	Skew time.Duration
	// Postponed is how much longer the node postpones deletion by age.
	Postponed time.Duration
}

// Skew returns how far this node's machine is ahead of the confirmed time. Without a confirmed time, the reference is
// the peer whose clock differs most.
func (s Status) Skew() time.Duration {
	if s.Confirmed {
		return s.Nodes[0].Skew
	}
	return -slices.MaxFunc(s.Nodes, func(a, b NodeStatus) int { return cmp.Compare(a.Skew.Abs(), b.Skew.Abs()) }).Skew
}

// Status returns the result of the last comparison.
func (m *Monitor) Status() Status {
	st := m.source.state.Load()
	reference := st.machine
	if st.certain() {
		reference = st.latest
	}
	nodes := []NodeStatus{{Node: m.cfg.Node, Skew: st.machine - reference, Postponed: m.postponedFor(st)}}
	for _, p := range st.peers {
		nodes = append(nodes, NodeStatus{Node: p.node, Skew: p.machine - reference, Postponed: p.postponed})
	}
	slices.SortFunc(nodes[1:], func(a, b NodeStatus) int { return cmp.Compare(a.Node, b.Node) })
	return Status{Confirmed: st.certain(), Nodes: nodes}
}

func (m *Monitor) postponedFor(st *state) time.Duration {
	if st.mode != following || !st.expiry.postponed() {
		return 0
	}
	return st.expiry.remaining(m.cfg.Machine.Now(), m.cfg.Delay())
}

// condition is what the log has last said about the clock.
type condition struct {
	wrong, tied, postponed bool
}

// logCondition logs each change of the clock's condition.
func (m *Monitor) logCondition() {
	st := m.source.state.Load()
	skew := m.Status().Skew()
	log := m.cfg.Logger
	was := m.logged
	is := condition{
		wrong:     st.certain() && skew.Abs() > MaxSkew,
		tied:      !st.certain() && (skew.Abs() > MaxSkew || was.tied && len(st.peers) == 0),
		postponed: st.mode == following && st.expiry.postponed(),
	}
	m.logged = is
	if is.wrong != was.wrong {
		m.cfg.OnWrong(is.wrong)
	}
	switch {
	case is.wrong && !was.wrong:
		log.Error("the node's clock is wrong: it uses the cluster's time, and leads no partitions while others can", "reason", skewError(skew))
	case is.tied && !was.tied:
		log.Error("the nodes' clocks differ, and no majority shows which is right: set the wrong one", "skew", skew.Round(time.Second))
	case (was.wrong || was.tied) && !is.wrong && !is.tied:
		log.Info("the node's clock agrees with the others' again")
	}
	switch {
	case is.postponed && !was.postponed:
		log.Warn("the clock has jumped ahead by more than a day, or the node was down that long: deletion by age and offset expiry are postponed. "+
			"If the clock is wrong, set it now", "jump", (st.expiry.seen - st.expiry.offset).Round(time.Second),
			"postponed_for", m.postponedFor(st).Round(time.Second), "config", config.ClockJumpDelay)
	case was.postponed && !is.postponed:
		log.Info("deletion by age and offset expiry follow the clock again")
	}
}
