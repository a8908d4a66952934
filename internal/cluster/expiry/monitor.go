package expiry

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/rpc"
)

const (
	// checkInterval is how often a node looks for expired certificates, and for a change of its own.
	checkInterval = time.Second
	// exchangeInterval is how often two nodes repeat an exchange while nothing changes.
	exchangeInterval = 15 * time.Second
	exchangeTimeout  = 2 * time.Second
	// firstVersion is the first version of the peer protocol with the exchange.
	firstVersion = 9
)

// Peers reaches the other nodes.
type Peers interface {
	rpc.Caller
	// PeerVersion returns 0 for a node that is not connected.
	PeerVersion(node int32) uint32
}

// Config has what a Monitor needs. All fields are required, and no function may block.
type Config struct {
	Node     int32
	Clock    clock.Clock // the trusted clock
	Logger   *slog.Logger
	Peers    Peers
	Metadata metadata.Source
	// Own returns the Times of this node.
	Own func() Times
	// OnAvoided is called after each check, with whether this node should give up its leaderships.
	OnAvoided func(avoided bool)
}

// Monitor tracks the certificates of all nodes on one node. It is safe for concurrent use.
type Monitor struct {
	cfg     Config
	expired atomic.Pointer[[]adminapi.ExpiredCertificate]

	mu    sync.Mutex
	times map[int32]Times     // as the peers have last reported them, even if they are down now
	told  map[int32]time.Time // when each peer has last received this node's present Times
}

// report is the request and the response of an exchange.
type report struct {
	Node  int32 `json:"node"`
	Times Times `json:"times"`
	// Expired has the Times of the nodes with an expired certificate, which a node that starts later can't ask.
	Expired map[int32]Times `json:"expired,omitempty"`
}

// New returns a Monitor. It reports no expired certificate until Run is called.
func New(cfg Config) *Monitor {
	m := &Monitor{cfg: cfg, times: map[int32]Times{}, told: map[int32]time.Time{}}
	m.expired.Store(new([]adminapi.ExpiredCertificate))
	return m
}

// Expired returns the expired certificates in order of node. It takes no lock. The caller must not change the result.
func (m *Monitor) Expired() []adminapi.ExpiredCertificate { return *m.expired.Load() }

// Register lets the Monitor answer the other nodes.
func (m *Monitor) Register(mux *rpc.Mux) { m.endpoint().Register(mux) }

func (m *Monitor) endpoint() rpc.Endpoint[report, report] {
	serve := func(_ context.Context, theirs report) (report, error) {
		m.record(theirs)
		return m.report(m.cfg.Own()), nil
	}
	return rpc.Endpoint[report, report]{Method: rpc.MethodCertificates, Node: m.cfg.Node, Peers: m.cfg.Peers, Serve: serve}
}

func (m *Monitor) report(own Times) report {
	r := report{Node: m.cfg.Node, Times: own, Expired: map[int32]Times{}}

	m.mu.Lock()
	defer m.mu.Unlock()
	for _, e := range m.Expired() {
		if times, known := m.times[e.Node]; known {
			r.Expired[e.Node] = times
		}
	}
	return r
}

// record takes a peer's report. What that says of other nodes may be outdated, so it only fills gaps.
func (m *Monitor) record(theirs report) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.times[theirs.Node] = theirs.Times
	for id, times := range theirs.Expired {
		_, known := m.times[id]
		if !known && id != m.cfg.Node && m.cfg.Peers.PeerVersion(id) == 0 {
			m.times[id] = times
		}
	}
}

// Run exchanges and checks the expiry times until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	for {
		own := m.cfg.Own()
		calls := clock.Group{Clock: m.cfg.Clock}
		for _, peer := range m.duePeers(own) {
			calls.Go(func() { m.exchange(ctx, peer, own) })
		}
		calls.Wait()

		m.check()
		if clock.Sleep(ctx, m.cfg.Clock, checkInterval) != nil {
			return
		}
	}
}

// duePeers records this node's Times, and returns the peers that should get them now.
func (m *Monitor) duePeers(own Times) (due []int32) {
	nodes := m.cfg.Metadata.Image().Nodes
	m.mu.Lock()
	defer m.mu.Unlock()

	if !maps.EqualFunc(own, m.times[m.cfg.Node], time.Time.Equal) {
		clear(m.told)
	}
	m.times[m.cfg.Node] = own

	for id := range nodes {
		switch version := m.cfg.Peers.PeerVersion(id); {
		case id == m.cfg.Node, version == 0:
		case version < firstVersion:
			delete(m.times, id) // After a rollback it would never report a renewal.
		case len(own) > 0 && m.cfg.Clock.Now().Sub(m.told[id]) >= exchangeInterval:
			due = append(due, id)
		}
	}
	return due
}

func (m *Monitor) exchange(ctx context.Context, peer int32, own Times) {
	ctx, cancel := clock.WithTimeout(ctx, m.cfg.Clock, exchangeTimeout)
	defer cancel()
	theirs, err := m.endpoint().Call(ctx, peer, m.report(own))
	if err != nil {
		return // The peer stays due.
	}

	m.record(theirs)

	m.mu.Lock()
	defer m.mu.Unlock()
	m.told[peer] = m.cfg.Clock.Now()
}

// check publishes the expired certificates, and logs the new ones.
func (m *Monitor) check() {
	nodes := m.cfg.Metadata.Image().Nodes
	m.mu.Lock()
	maps.DeleteFunc(m.times, func(id int32, _ Times) bool { return nodes[id] == nil })
	expired := cluster{nodes, m.times, clock.Likely(m.cfg.Clock)}.findExpired()
	m.mu.Unlock()

	before := *m.expired.Swap(&expired)
	m.cfg.OnAvoided(slices.ContainsFunc(expired, func(e adminapi.ExpiredCertificate) bool { return e.Node == m.cfg.Node && e.Avoided }))

	for _, e := range expired {
		same := func(old adminapi.ExpiredCertificate) bool { return old.Node == e.Node && old.Listener == e.Listener }
		if !slices.ContainsFunc(before, same) {
			m.cfg.Logger.Warn("the certificate of a node has expired: renew it (chronik cert node)",
				"expired_node", e.Node, "listener", e.Listener, "since", e.Since, "gives_up_leaderships", e.Avoided)
		}
	}
}
