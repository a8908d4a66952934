package health

import (
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

// A catch-up fills a link of any speed, and probes wait behind it. Its sender reports that, because on a narrow link
// the receiver gets the first message only after seconds.

const (
	// leastCatchUp is the size in bytes from which a message of a catch-up may explain a link's latency.
	leastCatchUp = 64 << 10
	// catchUpTail is the time for the writes that have queued behind a catch-up, and for their latencies to leave the window.
	catchUpTail = 4 * windowSeconds * time.Second
)

// linkCatchUp tracks the catch-up that this node sends to a peer. Its times are relative to the node's start.
type linkCatchUp struct{ sentAt, until time.Duration }

// observe reports whether the catch-up explains the link's latency now. unanswered is as in trips.
func (c *linkCatchUp) observe(now time.Duration, unanswered []time.Duration) bool {
	stillQueued := len(unanswered) > 0 && unanswered[0] <= c.sentAt+probeInterval
	if stillQueued && now < c.until {
		c.until = now + catchUpTail
	}
	return now < c.until
}

// Sending takes note of a Raft group's message to a peer.
func (m *Monitor) Sending(to int32, env *transport.Envelope) {
	entries := env.Raft.GetEntries()
	committed := len(entries) > 0 && entries[len(entries)-1].GetIndex() <= env.Raft.GetCommit()
	catchUp := committed || env.Kind == transport.KindDeltaChunk
	if !catchUp || env.PayloadBytes() < leastCatchUp {
		return
	}

	now := m.cfg.Clock.Now().Sub(m.started)
	m.withPeer(to, func(p *peer) { p.catchUp = linkCatchUp{sentAt: now, until: now + catchUpTail} })
}

// catchUpPeers returns the value of report.catchUpPeers. A node that is degraded already gets no excuse.
func (m *Monitor) catchUpPeers(now time.Time, nodes []int32) (peers []int32) {
	for _, id := range nodes {
		m.withPeer(id, func(p *peer) {
			excused := p.catchUp.observe(now.Sub(m.started), p.trips.unanswered)
			if excused && !m.Status().IsDegraded(id) {
				peers = append(peers, id)
			}
		})
	}
	return peers
}

// carriesCatchUp reports whether a catch-up explains the latency between two nodes.
func (s *survey) carriesCatchUp(a, b int32) bool {
	return s.sendsCatchUp(a, b) || s.sendsCatchUp(b, a)
}

// sendsCatchUp is carriesCatchUp for one direction. A faulty link causes catch-ups too. So they do not excuse a
// link that others outpace.
func (s *survey) sendsCatchUp(from, to int32) bool {
	r := s.reports[from]
	if r == nil || !slices.Contains(r.catchUpPeers, to) {
		return false
	}
	return !outpaces(Network, s.busiestLinkWithout(to), s.between(from, to).work)
}

// delayWithoutCatchUps returns a node's network latency if the links that carry a catch-up count as quiet.
func (s *survey) delayWithoutCatchUps(node int32) time.Duration {
	var delays []time.Duration
	links, quiet := s.linksOf(node)
	for _, l := range links {
		switch {
		case !l.up:
		case s.carriesCatchUp(node, l.peer):
			quiet++
		default:
			delays = append(delays, s.between(node, l.peer).delay)
		}
	}
	return s.toMajority(delays, quiet)
}
