package multiraft

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Nodes send each other pulses, which are node-level heartbeats, so that sleeping Raft groups
// notice when a node hangs. A pulse says that all shards of its sender have ticked since the
// previous one. A dead node is detected when its connection closes.

// pulses tracks the pulses received from other nodes. Shards learn of changes by events, which are
// posted under the lock, so that each shard gets them in order.
type pulses struct {
	mu      sync.Mutex
	ticks   uint64
	tickAt  time.Time // when the last tick was due
	sent    uint64    // the tick at which the last pulse was sent
	slow    uint64    // tick until which Service.overloaded holds
	started time.Time
	peers   map[int32]*pulse // connected
	ticked  []uint64         // the ticks of each shard when the last pulse was sent
}

type pulse struct {
	alive bool
	heard uint64 // the tick at which the node's last pulse arrived
	distance
}

// HandlePeerUp says that a node is connected. It may be called again.
func (s *Service) HandlePeerUp(node int32) {
	s.pulses.mu.Lock()
	defer s.pulses.mu.Unlock()
	if s.pulses.peers[node] != nil {
		return
	}
	s.pulses.peers[node] = &pulse{}
	s.postAll(event{kind: evPeer, node: node, peer: leadership.Connected})
}

// HandlePeerDown says that a node has died or can't be reached. Where the leader of a Raft group
// was on that node, its followers forget it and one of them campaigns at once, without waiting for
// an election timeout. If the leader is alive, and only the connection to this node broke, the
// other followers still hear from it and refuse the pre-vote (rule 16).
func (s *Service) HandlePeerDown(node int32) {
	s.pulses.mu.Lock()
	defer s.pulses.mu.Unlock()
	delete(s.pulses.peers, node)
	s.postAll(event{kind: evPeer, node: node, peer: leadership.Down})
}

func (s *Service) postAll(ev event) {
	for _, sh := range s.shards {
		sh.post(ev)
	}
}

// pulseReceived records a pulse. It ignores the pulse if this node has not connected to the sender yet.
func (s *Service) pulseReceived(from int32, body []byte) {
	s.pulses.mu.Lock()
	defer s.pulses.mu.Unlock()
	p := s.pulses.peers[from]
	if p == nil {
		return
	}
	if !p.alive {
		s.postAll(event{kind: evPeer, node: from, peer: leadership.Alive})
		s.tellHang(from, false)
	}
	p.alive, p.heard = true, s.pulses.ticks
	p.decode(s.uptime(), body)
}

func (s *Service) tellHang(node int32, hangs bool) {
	if f := s.cfg.OnHang; f != nil {
		f(node, hangs)
	}
}

// pulseTick sends pulses, and notices those that are missing.
func (s *Service) pulseTick() {
	for _, node := range s.nextPulses() {
		if known := s.cfg.PeerVersion; known != nil && known(node) != 0 {
			s.cfg.Sender.Send(node, transport.Envelope{Kind: transport.KindPulse, Body: s.pulseBody(node)})
		}
	}
}

// nextPulses notices the nodes whose pulses have stopped, and returns the nodes to which a pulse must be sent now.
func (s *Service) nextPulses() []int32 {
	s.pulses.mu.Lock()
	defer s.pulses.mu.Unlock()
	s.pulses.ticks++
	most := s.longestSilence()
	for _, node := range slices.Sorted(maps.Keys(s.pulses.peers)) {
		if p := s.pulses.peers[node]; p.alive && s.pulses.ticks-p.heard > most {
			p.alive = false
			s.postAll(event{kind: evPeer, node: node, peer: leadership.Connected})
			s.tellHang(node, true)
		}
	}
	if s.pulses.ticks%uint64(s.cfg.HeartbeatTicks) != 0 {
		return nil
	}
	for i, sh := range s.shards {
		if sh.ticks.Load() == s.pulses.ticked[i] {
			return nil // this shard hangs
		}
	}
	for i, sh := range s.shards {
		s.pulses.ticked[i] = sh.ticks.Load()
	}
	s.pulses.sent = s.pulses.ticks
	return slices.Sorted(maps.Keys(s.pulses.peers))
}

// longestSilence returns for how many ticks a node's pulses may be missing until it counts as
// hanging. The load that overloads this node may overload the others too: after a late tick, or
// while a busy shard delays this node's own pulses, they get more time.
func (s *Service) longestSilence() uint64 {
	p, election := &s.pulses, uint64(s.cfg.ElectionTicks)
	now := s.cfg.Clock.Now()
	lateTick := p.ticks > 1 && now.Sub(p.tickAt) >= s.cfg.TickInterval*time.Duration(election)/4
	latePulse := p.ticks-p.sent > uint64(s.cfg.HeartbeatTicks)+election/2
	if lateTick || latePulse {
		p.slow = p.ticks + 2*leadership.Leniency*election
	}
	p.tickAt = now.Add(s.cfg.TickInterval)
	if s.overloaded.Store(p.ticks < p.slow); p.ticks < p.slow {
		return leadership.Leniency * election
	}
	return election * 3 / 2
}

// peerChanged handles a change of a node's state.
func (sh *shard) peerChanged(node int32, state leadership.NodeState) {
	was := sh.peers[node]
	sh.peers[node] = state

	onNode := func(m Member) bool { return m.Node == node }
	for _, d := range sh.drivers {
		if d.replica.fenced.Load() || d.rn == nil {
			continue
		}
		d.guard(func() {
			slept := d.sleep.Asleep() && slices.ContainsFunc(d.roster.Members(), onNode)
			switch {
			case state == leadership.Down:
				if slept {
					d.wake()
				}
				d.failSnapshots(d.followers.NodeDown(node))
				d.replaceLeader(node)
			case slept && was == leadership.Alive: // it hangs
				d.wake()
				d.replaceLeader(node)
			case was == leadership.Alive && d.lead.JustWoke():
				// A follower that has noticed the hang sooner may have woken this one, and needs its vote.
				d.replaceLeader(node)
			case slept && was == leadership.Down:
				d.wake() // the replica there may lack something
			}
		})
	}
}
