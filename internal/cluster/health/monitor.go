package health

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

const (
	// probeInterval is how often each peer is probed. reportInterval is how often the node evaluates the cluster
	// and sends its report.
	probeInterval  = 100 * time.Millisecond
	reportInterval = 500 * time.Millisecond
	// fewestNodes is the size of the smallest cluster that has a majority without one of its nodes.
	fewestNodes = 3
)

// Peers reaches the other nodes.
type Peers interface {
	Send(node int32, env transport.Envelope)
	// PeerVersion returns 0 for a node that is not connected.
	PeerVersion(node int32) uint32
}

// Config has what a Monitor needs. All fields are required, and no function may block.
type Config struct {
	Node   int32
	Clock  clock.Clock
	Logger *slog.Logger
	Peers  Peers
	// Nodes returns the nodes of the cluster by ascending id. Live reports whether a node is responsive, even if its
	// release sends no health reports.
	Nodes func() []int32
	Live  func(node int32) bool
	// Unused reports whether no Raft group needs a node. While such a node is stopped, it counts for no majority.
	Unused func(node int32) bool
	// Isolated returns the value of Status.CutOff.
	Isolated func() bool
	// Threshold returns the lowest latency that counts as slow, or 0 to turn probes and reports off.
	Threshold func() time.Duration
	// Probe returns the longest CPU and disk delays of this node's Raft entries since the last call.
	Probe func() (processor, disk time.Duration)
	// Stalled returns the age of the oldest unfinished write of the write-ahead log, or 0.
	Stalled func() time.Duration
	Usage   func() Usage
	// CatchingUp is wal.Log.CatchingUp. It may be nil.
	CatchingUp func() (busy bool, sync time.Duration)
	// OnChange is called when the degraded nodes, Faster or CutOff change. While any node is degraded, it is also called
	// when the healthy nodes change.
	OnChange func(*Status)
}

// Monitor runs gray failure detection on one node. It is safe for concurrent use.
type Monitor struct {
	cfg     Config
	started time.Time
	status  atomic.Pointer[Status]

	// Only Run uses these.
	local                  local
	records                records
	capacities             capacities
	secondEnds, nextReport time.Time

	mu    sync.Mutex
	peers map[int32]*peer // the other nodes of the cluster; empty while the Monitor is off
}

// New returns a Monitor. It reports no degraded nodes until Run is called.
func New(cfg Config) *Monitor {
	m := &Monitor{cfg: cfg, started: cfg.Clock.Now(), records: records{}, capacities: capacities{}, peers: map[int32]*peer{}}
	m.status.Store(&Status{})
	return m
}

// Status returns the latest result. It takes no lock.
func (m *Monitor) Status() *Status { return m.status.Load() }

// Run measures and evaluates node health until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	for {
		pause := m.step()
		due := m.cfg.Clock.Now().Add(pause)
		if clock.Sleep(ctx, m.cfg.Clock, pause) != nil {
			return
		}
		m.local.processor.add(m.cfg.Clock.Now().Sub(due))
	}
}

// step does what is due, and returns the time until the next step.
func (m *Monitor) step() time.Duration {
	now := m.cfg.Clock.Now()
	s := &survey{nodes: m.cfg.Nodes(), threshold: m.cfg.Threshold(), capacities: m.capacities}
	stall := m.observeStall(now, s.nodes)
	faster := stall.fasterPeers()
	if s.threshold <= 0 || len(s.nodes) < fewestNodes || !slices.Contains(s.nodes, m.cfg.Node) {
		m.turnOff(now, faster)
		if stall.waited >= stallLimit/2 {
			return probeInterval
		}
		return time.Second
	}
	m.updatePeers(now, s.nodes)
	if !now.Before(m.nextReport) {
		m.nextReport = now.Add(reportInterval - probeInterval/2)
		m.evaluate(now, s)
	}
	// A process pause of any length advances the window by only one second.
	newSecond := !now.Before(m.secondEnds)
	if newSecond {
		m.secondEnds = now.Add(time.Second - probeInterval/2)
		m.local.advance(now, m.cfg.Usage())
	}
	for _, id := range s.nodes {
		if body := m.nextProbe(id, now, newSecond); body != nil {
			m.cfg.Peers.Send(id, transport.Envelope{Kind: transport.KindProbe, Body: body})
		}
	}
	// Clients must leave a network-partitioned or stalled node as soon as possible, so this does not wait for the next
	// evaluation.
	if status, cutOff := m.Status(), m.cfg.Isolated(); status.CutOff != cutOff || !slices.Equal(status.Faster, faster) {
		m.publish(now, &Status{Degraded: status.Degraded, Healthy: status.Healthy, Delays: status.Delays, CutOff: cutOff, Faster: faster})
	}
	return probeInterval
}

func (m *Monitor) turnOff(now time.Time, faster []int32) {
	m.updatePeers(now, nil)
	m.local = local{}
	clear(m.records)
	m.publish(now, &Status{Faster: faster})
}

// takesPart reports whether a node is a connected peer.
func (m *Monitor) takesPart(node int32) bool {
	return node != m.cfg.Node && m.cfg.Peers.PeerVersion(node) != 0
}

// updatePeers refreshes the peer list, and records which peers are up.
func (m *Monitor) updatePeers(now time.Time, nodes []int32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.peers, func(id int32, _ *peer) bool {
		_, member := slices.BinarySearch(nodes, id)
		return !member
	})
	for _, id := range nodes {
		if id == m.cfg.Node {
			continue
		}
		if m.peers[id] == nil {
			m.peers[id] = &peer{}
		}
		p := m.peers[id]
		p.setUp(now, p.report != nil && now.Sub(p.reportedAt) < silentAfter && m.takesPart(id))
	}
}

// nextProbe returns the body of a probe, or nil if the node gets none.
func (m *Monitor) nextProbe(node int32, now time.Time, newSecond bool) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.peers[node]
	if p == nil {
		return nil
	}
	if newSecond {
		p.advance(now)
	}
	if !p.up {
		return nil
	}
	return p.trips.probe(now.Sub(m.started), newSecond)
}

// evaluate compares the nodes, sends this node's report to its peers, and publishes the new Status.
func (m *Monitor) evaluate(now time.Time, s *survey) {
	processor, disk := m.cfg.Probe()
	m.local.processor.add(processor)
	m.local.disk.add(disk)
	own := m.local.report()
	own.catchingUp = m.local.catchUp.observe(now, m.observeDisk(), s.threshold)
	own.catchUpPeers = m.catchUpPeers(now, s.nodes)
	m.collect(s, own)
	m.capacities.observe(now, s)

	// A removed node must not count toward the limit on suspects.
	maps.DeleteFunc(m.records, func(id int32, _ *record) bool { return !slices.Contains(s.nodes, id) })
	own.suspected = m.records.update(now, s.detect(m.Status().IsDegraded), s.minority())
	status := &Status{CutOff: m.cfg.Isolated(), Faster: m.Status().Faster}
	own.degraded, status.Degraded = s.tally()
	for stage, l := range s.profileOf(m.cfg.Node) {
		status.Delays[stage] = l.delay
	}
	for _, id := range s.nodes {
		if !status.IsDegraded(id) && (s.runs(id) || m.cfg.Live(id)) {
			status.Healthy = append(status.Healthy, id)
		}
	}
	m.send(s, own)
	m.publish(now, status)
}

// collect adds the links to this node's report, and all fresh reports to the survey.
func (m *Monitor) collect(s *survey, own *report) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s.reports = map[int32]*report{m.cfg.Node: own}
	var recent []time.Duration
	for _, id := range slices.Sorted(maps.Keys(m.peers)) {
		p := m.peers[id]
		own.links = append(own.links, p.link(id))
		if p.up {
			s.reports[id] = p.report
			recent = append(recent, p.trips.recent())
		}
	}

	s.members = fingerprint(s.nodes)
	s.retired = m.countRetired(s)
	own.recent[Network] = s.toMajority(recent, 0)
}

// countRetired returns the value of survey.retired.
func (m *Monitor) countRetired(s *survey) (retired int) {
	for _, id := range s.nodes {
		if !s.runs(id) && m.cfg.Unused(id) {
			retired++
		}
	}
	return retired
}

// send sends this node's report to its peers.
func (m *Monitor) send(s *survey, own *report) {
	short := s.withoutQuietLinks(own).encode()
	for _, id := range s.nodes {
		if m.takesPart(id) {
			m.cfg.Peers.Send(id, transport.Envelope{Kind: transport.KindHealth, Body: short})
		}
	}
}

func (m *Monitor) publish(now time.Time, status *Status) {
	before := m.Status()
	status.follow(before, m.cfg.Node, now)
	m.status.Store(status)
	if status.equivalent(before) {
		return
	}
	m.cfg.OnChange(status)
	for _, f := range status.Degraded {
		switch {
		case before.IsDegraded(f.Node):
		case f.Cause == BrokenLink:
			m.cfg.Logger.Warn("the link between two nodes is broken, so one of them is marked as degraded", "sick_node", f.Node, "peer", f.Peer)
		default:
			m.cfg.Logger.Warn("a node is sick (degraded), and leads only the partitions that no healthy node can", "sick_node", f.Node, "cause", f.Cause.String(),
				"delay", f.Delay.Round(time.Millisecond), "others", f.Others.Round(time.Millisecond))
		}
	}
	for _, f := range before.Degraded {
		if !status.IsDegraded(f.Node) {
			m.cfg.Logger.Info("a node is no longer sick (degraded)", "sick_node", f.Node)
		}
	}
}

// Handle processes a KindProbe, KindEcho or KindHealth from a peer. It does not block.
func (m *Monitor) Handle(from int32, kind transport.Kind, body []byte) error {
	if kind == transport.KindHealth {
		r, err := decodeReport(body)
		if err != nil {
			return err
		}
		m.withPeer(from, func(p *peer) {
			p.report = r
			p.reportedAt = m.cfg.Clock.Now()
		})
		return nil
	}
	if len(body) < echoBytes {
		return errMalformed
	}
	if kind == transport.KindProbe {
		m.cfg.Peers.Send(from, transport.Envelope{Kind: transport.KindEcho, Body: slices.Clone(body[:echoBytes])})
		return nil
	}
	m.withPeer(from, func(p *peer) { p.trips.echoed(m.cfg.Clock.Now().Sub(m.started), body) })
	return nil
}

// Received counts bytes of entries, segments or batches that a peer has sent.
func (m *Monitor) Received(from int32, bytes int) {
	if bytes > 0 {
		m.withPeer(from, func(p *peer) { p.received += uint64(bytes) })
	}
}

func (m *Monitor) withPeer(node int32, f func(*peer)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.peers[node]; p != nil {
		f(p)
	}
}
