package timesync

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

const (
	// interval is the time between two comparisons. retryInterval takes its place while the node's
	// clock is in doubt, and startInterval until the node has a time.
	interval      = 5 * time.Second
	retryInterval = time.Second
	startInterval = 50 * time.Millisecond
	// tieWait is how long a starting node waits for another peer's clock to decide the vote, before it proceeds
	// without one.
	tieWait = 2 * time.Second
	// aloneWait is how long the only metadata voter waits for its peers before it deletes old data by its own clock.
	aloneWait = 30 * time.Second
	// votingNodes is the smallest cluster size in which a majority can outvote one wrong clock.
	votingNodes = 3
)

// Config holds the dependencies of a Monitor. All fields are required. The functions are not called
// before Run or Report.
type Config struct {
	Node    int32
	Machine clock.Clock
	FS      vfs.FS
	Dir     string // the data directory
	Peers   Peers
	Logger  *slog.Logger
	// Standalone says that the node has no port for peers, so it need not wait for any.
	Standalone bool
	// Nodes returns the cluster's nodes by this node's metadata, in ascending order.
	Nodes func() []int32
	// SoleVoter reports whether this node has the only vote on the metadata. Such a node serves
	// without any other, as a cluster of one does.
	SoleVoter func(context.Context) bool
	// Delay returns how long deletion is postponed after a large jump.
	Delay func() time.Duration
	// OnWrong is called when the machine's clock begins or ceases to be off by more than MaxSkew.
	OnWrong func(wrong bool)
}

// Monitor maintains a node's trusted time. It is safe for concurrent use.
type Monitor struct {
	cfg        Config
	source     source
	trusted    clock.Clock
	saved      bounds // see ballot.saved
	registered atomic.Bool
	ready      chan struct{}
	setReady   func()
	save       chan struct{} // asks for the file to be written

	// Only Run uses these.
	tiedSince time.Time // when the clocks began to differ without a majority; zero otherwise
	logged    condition
}

// Open reads the time that the node has last saved. The result needs no closing.
func Open(cfg Config) *Monitor {
	m := &Monitor{cfg: cfg, ready: make(chan struct{}), save: make(chan struct{}, 1)}
	m.source = source{machine: cfg.Machine, started: cfg.Machine.Now(), wake: make(chan struct{}, 1)}
	m.trusted = clock.WithWall(cfg.Machine, &m.source)
	m.setReady = sync.OnceFunc(func() { close(m.ready) })
	var expiry expiry
	expiry, m.saved = m.readFile()
	m.source.state.Store(&state{expiry: expiry})
	if cfg.Standalone {
		m.setReady()
	}
	return m
}

// Clock returns the node's trusted clock, which is a clock.Wall.
func (m *Monitor) Clock() clock.Clock { return m.trusted }

// Ready is closed once the trusted time may be used for timestamps. That needs the response of one
// peer, or else the knowledge that the cluster is too small for a vote.
func (m *Monitor) Ready() <-chan struct{} { return m.ready }

// Registered notifies the Monitor that the node has registered and its metadata have caught up, so that Config.Nodes
// is current.
func (m *Monitor) Registered() {
	m.registered.Store(true)
	m.Wake()
}

// Wake asks for a comparison, for example because a peer has connected. It does not block.
func (m *Monitor) Wake() { signal(m.source.wake) }

// Settled reports whether the time is known to within MaxSkew, and deletion is not postponed. Work that both writes
// timestamps and deletes by age waits until Settled is true.
func (m *Monitor) Settled() bool {
	return clock.ExpiryLag(m.trusted) <= MaxSkew
}

// Run compares the clocks and saves the time, until ctx ends.
func (m *Monitor) Run(ctx context.Context) {
	saver := clock.Group{Clock: m.cfg.Machine} // A slow disk must not delay a comparison.
	saver.Go(func() { m.keepSaving(ctx) })
	defer saver.Wait()
	for ctx.Err() == nil {
		m.compare(ctx)
		m.logCondition()
		due, stop := clock.After(m.cfg.Machine, m.pause())
		clock.Select(m.cfg.Machine, due, m.source.wake, ctx.Done())
		stop()
	}
}

func (m *Monitor) pause() time.Duration {
	switch st := m.source.state.Load(); {
	case st.mode == starting:
		return startInterval
	case (st.machine-st.earliest).Abs() > tolerance || st.earliest != st.latest || !m.Settled():
		return retryInterval
	}
	return interval
}

// compare asks the peers for their time, and updates the state.
func (m *Monitor) compare(ctx context.Context) {
	registered := m.registered.Load() // Older metadata may lack nodes.
	peers := slices.DeleteFunc(m.cfg.Nodes(), func(id int32) bool { return id == m.cfg.Node })
	nodes := len(peers) + 1
	small := nodes < votingNodes
	if small && registered {
		m.followMachine()
	}
	// A hung peer must not delay the result, so each response is counted as soon as it arrives.
	samples := m.askAll(ctx, peers, func(samples []sample) {
		if !small {
			m.count(nodes, samples, false)
		}
	})
	switch {
	case small:
	case len(samples) > 0:
		m.count(nodes, samples, true)
	case !registered || m.source.state.Load().confirmed:
	case m.cfg.SoleVoter(ctx):
		m.continueAlone()
	}
	st := *m.source.state.Load()
	st.machine = m.source.offset(m.cfg.Machine.Now())
	st.peers = samples
	m.source.state.Store(&st)
}

// count votes on the samples and publishes the result. While responses are outstanding (complete is false), it
// accepts only an undisputed result that either gives the node its first confirmed time or matches the machine's
// clock.
func (m *Monitor) count(nodes int, samples []sample, complete bool) {
	now := m.cfg.Machine.Now()
	machine := m.source.offset(now)
	st := *m.source.state.Load()
	result := vote(ballot{nodes: nodes, current: st.estimate, machine: machine, saved: m.saved, peers: samples})
	if !complete && (!result.certain() || st.confirmed && result.likely != machine) {
		return
	}
	if jump := result.likely - st.likely; st.confirmed && jump.Abs() > MaxSkew {
		m.cfg.Logger.Warn("the clocks of a majority show another time, and the node follows them", "jump", jump.Round(time.Second))
	}
	st.mode = voting
	st.estimate = result
	st.expiry = expiry{offset: result.earliest, seen: result.earliest}
	m.publish(&st)
	switch {
	case result.certain():
		m.tiedSince = time.Time{}
		m.setReady()
	case m.tiedSince.IsZero():
		m.tiedSince = now
	case now.Sub(m.tiedSince) >= tieWait:
		m.setReady()
	}
}

// continueAlone lets the only metadata voter proceed without its peers, once they have had time to connect.
func (m *Monitor) continueAlone() {
	switch waited := m.cfg.Machine.Now().Sub(m.source.started); {
	case waited >= aloneWait:
		m.followMachine()
	case waited >= tieWait:
		m.setReady()
	}
}

// followMachine adopts the machine's clock as the trusted time, without a vote.
func (m *Monitor) followMachine() {
	now := m.cfg.Machine.Now()
	machine := m.source.offset(now)
	st := *m.source.state.Load()
	st.mode = following
	st.estimate = exactly(machine)
	st.expiry = st.expiry.follow(machine, now, m.cfg.Delay())
	m.publish(&st)
	m.tiedSince = time.Time{}
	m.setReady()
}

// publish makes st the current state, and requests a save if st differs significantly from the previous state.
func (m *Monitor) publish(st *state) {
	old := m.source.state.Swap(st)
	moved := (st.expiry.seen - old.expiry.seen).Abs() > MaxSkew
	if moved || old.mode != st.mode || old.confirmed != st.confirmed || old.expiry.postponed() != st.expiry.postponed() {
		signal(m.save)
	}
}
