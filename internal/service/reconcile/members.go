package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/cow"
	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

const (
	// stepInterval is the time between two steps of the Raft groups that are changing. A new
	// replica may lag by as much when it is made a voter.
	stepInterval = 100 * time.Millisecond
	// transferInterval is the time between two attempts at a leadership transfer.
	transferInterval = 2 * time.Second
	// endTimeout bounds one report to the controller that a change has ended. The report is
	// repeated after a failure.
	endTimeout = 10 * time.Second

	// idleSlotTimeout is how long a Raft group keeps its slot in the catchUpBudget while none of its new replicas answers.
	idleSlotTimeout = 10 * time.Second

	// MaxCatchUps is how many Raft groups led by this node may catch up new replicas at a time without a throttle.
	MaxCatchUps = 8
	// maxThrottledCatchUps is how many additional Raft groups may catch up new replicas under a throttle. They share
	// the throttle's bandwidth, and may take days, so the other groups do not wait for them.
	maxThrottledCatchUps = 64
)

// memberChanger gives the Raft groups that this node leads the members that the image asks for, by
// the steps that nextStep plans. The progress of a change is in the Raft group's configuration,
// from which the next leader continues.
type memberChanger struct {
	cfg   *Config
	tasks *clock.Group
	wake  chan struct{}

	// Only the goroutine of run uses the following fields.
	img       *metadata.Image
	changing  []metadata.PartitionRef // partitions of img whose replicas are being changed, by Raft group
	states    map[uint64]*memberState // by Raft group
	reporting chan struct{}           // closed once reportEnds has finished; nil if it is not running
	reading   *imageRead              // the pending request of readImage, or nil
}

// imageRead is a request to the controller for the current metadata.
type imageRead struct {
	terms map[uint64]uint64 // the term of each Raft group that this node led when it sent the request
	done  chan struct{}
	err   error // valid once done is closed
}

// endedChange is a Raft group that has the members that the image asks for.
type endedChange struct {
	ref    metadata.PartitionRef
	leader leader
	term   uint64 // the term in which the leader found the change complete
}

// leader is a replica that leads its Raft group, or did until a moment ago.
type leader interface {
	// Confirm commits an entry of the leader's own term, and so proves that a quorum follows it.
	Confirm(done func(error))
	Term() uint64
}

// watchedLeader records that a call of Confirm has no answer yet. A Raft group that commits nothing
// is not asked again meanwhile, because its entries would pile up in memory.
type watchedLeader struct {
	leader
	confirming *atomic.Bool
}

func (l watchedLeader) Confirm(done func(error)) {
	l.confirming.Store(true)
	l.leader.Confirm(func(err error) {
		l.confirming.Store(false)
		done(err)
	})
}

// memberState is the known state of a Raft group that this node leads and whose members are to change. A step does not
// wait for the Raft group's configuration: it uses the configuration that an earlier step has requested, and requests
// the next.
type memberState struct {
	transferred time.Time      // when a leadership transfer was last attempted
	offers      map[uint64]int // see memberGoal.Offers
	logged      string         // the reason last logged
	current     uint64         // the last term in which readImage has brought the image up to date
	moved       time.Time      // when a change was last proposed, or a new replica known to answer
	done        bool           // the last step has found the members asked for
	confirming  atomic.Bool    // see watchedLeader

	mu     sync.Mutex
	conf   multiraft.Configuration // the configuration that arrived last
	unused bool                    // no step has used conf yet
	asked  bool                    // another configuration was asked for and has not arrived
	commit uint64                  // the commit index of the last configuration that a step has seen
	// proposing says that a proposed change is on its way through the log, and adding that it adds
	// a learner that conf does not show yet.
	proposing, adding bool
	outdated          bool // a proposal has ended since the configuration was asked for
}

func newMemberChanger(cfg *Config, tasks *clock.Group) *memberChanger {
	return &memberChanger{cfg: cfg, tasks: tasks, wake: make(chan struct{}, 1), states: map[uint64]*memberState{}}
}

func (m *memberChanger) run(ctx context.Context) {
	for {
		if !m.step(ctx) {
			if _, err := clock.Recv(m.cfg.Clock, ctx, m.wake); err != nil {
				return
			}
			continue
		}
		if err := clock.Sleep(ctx, m.cfg.Clock, stepInterval); err != nil {
			return
		}
	}
}

// step takes one step in every Raft group that this node leads and whose members are to change, and
// says whether there are any.
func (m *memberChanger) step(ctx context.Context) (more bool) {
	m.endRead()
	m.followImage(m.cfg.Metadata.Image())
	budgets := m.catchUpBudgets()
	var ended []endedChange
	for i, ref := range m.changing {
		goal := memberGoal{Voters: ref.Partition.Change.Target, MayAddLearner: func() bool { return m.canReach(ref) && budgets[i].take() }}
		r, doneIn := m.stepRaftGroup(ref.Partition.Group, goal)
		more = more || r != nil
		if s := m.states[ref.Partition.Group]; doneIn != 0 && !s.confirming.Load() {
			ended = append(ended, endedChange{ref, watchedLeader{r, &s.confirming}, doneIn})
		}
	}
	m.followImage(m.cfg.Metadata.Image()) // the steps of partitions may have taken long
	if goal := metadataGoal(m.img); len(goal.Voters) > 0 {
		r, doneIn := m.stepRaftGroup(metadata.MetadataGroup, goal)
		more = more || r != nil && doneIn == 0 // unlike a partition's change, this one needs no report
	}
	m.reportEnds(ctx, ended)
	m.readImage(ctx)
	return more
}

// readImage asks the controller for the present metadata if this node has come to lead Raft groups whose members are to
// change. Their members are not changed before the answer, for this reason:
//  1. A reassignment is cancelled. The leader finds that there is nothing to do, and its report is on its way to the
//     controller.
//  2. Another replica becomes leader. Its node does not reach the controller, and still has the image with the
//     reassignment. It must not carry out the reassignment: after the report the controller drops the new replicas,
//     which would then be the only voters.
//
// A report is only sent after a quorum has confirmed the leader of that term. So every report sent in an earlier term
// was decided before the present leader asks, and is in the image that it gets.
func (m *memberChanger) readImage(ctx context.Context) {
	if m.reading != nil {
		return
	}
	terms := map[uint64]uint64{}
	for _, ref := range m.changing {
		id := ref.Partition.Group
		if r, ok := m.cfg.RaftGroup(id); ok && m.states[id] != nil && r.Status().Ready && m.states[id].current != r.Term() {
			terms[id] = r.Term()
		}
	}
	if len(terms) == 0 {
		return
	}
	r := &imageRead{terms: terms, done: make(chan struct{})}
	m.reading = r
	m.tasks.Go(func() {
		defer wake(m.wake)
		defer close(r.done)
		ctx, cancel := clock.WithTimeout(ctx, m.cfg.Clock, endTimeout)
		defer cancel()
		_, r.err = m.cfg.Controller.Read(ctx)
	})
}

// endRead processes the response to readImage, if it has arrived. The caller must load the image afterwards.
func (m *memberChanger) endRead() {
	if m.reading == nil {
		return
	}
	select {
	case <-m.reading.done:
	default:
		return
	}
	for id, term := range m.reading.terms {
		if s := m.states[id]; s != nil && m.reading.err == nil {
			s.current = term
		}
	}
	m.reading = nil
}

// canReach says whether this node is connected to all nodes that get a replica of a partition. A change that waits for
// one of them does not begin, so it takes no slot of the budget, and not all such changes begin at once when the node
// returns.
func (m *memberChanger) canReach(ref metadata.PartitionRef) bool {
	return !slices.ContainsFunc(ref.Partition.Change.Adding, func(r metadata.Replica) bool {
		wanted := slices.Contains(ref.Partition.Change.Target, r.ID)
		return wanted && r.Node != m.cfg.Node && m.cfg.Peers.PeerVersion(r.Node) == 0
	})
}

// catchUpBudget bounds how many Raft groups catch up new replicas at a time.
type catchUpBudget struct{ active, most int }

// take reserves a slot for one more Raft group. It returns false if all slots are in use.
func (b *catchUpBudget) take() bool {
	if b.active >= b.most {
		return false
	}
	b.active++
	return true
}

// catchUpBudgets returns the budget of each changing partition. Throttled partitions share one budget, and unthrottled
// partitions share another.
func (m *memberChanger) catchUpBudgets() []*catchUpBudget {
	unthrottled, throttled := &catchUpBudget{most: MaxCatchUps}, &catchUpBudget{most: maxThrottledCatchUps}
	budgets := make([]*catchUpBudget, len(m.changing))
	for i, ref := range m.changing {
		budgets[i] = unthrottled
		if m.throttled(ref) {
			budgets[i] = throttled
		}
		if s := m.states[ref.Partition.Group]; s != nil && s.catchingUp(m.cfg.Clock.Now()) {
			budgets[i].active++
		}
	}
	return budgets
}

// throttled says whether a throttle bounds the traffic that this node sends to a partition's new
// replicas, or the traffic that their nodes receive.
func (m *memberChanger) throttled(ref metadata.PartitionRef) bool {
	topic, index := ref.Topic.Name, ref.Partition.Index
	if m.cfg.Throttle.Sends(topic, index) && m.cfg.LeaderRate() != throttle.Unlimited {
		return true
	}
	return slices.ContainsFunc(ref.Partition.Change.Adding, func(r metadata.Replica) bool {
		// Only the rates that the image sets are known here, not those that the other node was
		// started with.
		rate := cmp.Or(m.img.BrokerConfigs[r.Node][config.FollowerThrottledRate], m.img.BrokerConfigs[-1][config.FollowerThrottledRate])
		listed := rate != "" && m.cfg.Throttle.Receives(topic, index, r.Node)
		return listed || m.cfg.Throttle.Moving(topic, index, r.Node)
	})
}

// followImage lists the partitions that an image changes, and forgets the state of all others.
func (m *memberChanger) followImage(img *metadata.Image) {
	if m.img == img {
		return
	}
	var before cow.Map[string, *metadata.Topic]
	if m.img != nil {
		before = m.img.Topics
	}
	m.img = img
	m.changing = slices.DeleteFunc(m.changing, func(ref metadata.PartitionRef) bool { return img.Topics.At(ref.Topic.Name) != ref.Topic })
	for name := range cow.Changed(before, img.Topics) {
		t := img.Topics.At(name)
		if t == nil {
			continue
		}
		for _, p := range t.Partitions {
			if p.Change != nil {
				m.changing = append(m.changing, metadata.PartitionRef{Topic: t, Partition: p})
			}
		}
	}
	slices.SortFunc(m.changing, func(a, b metadata.PartitionRef) int { return cmp.Compare(a.Partition.Group, b.Partition.Group) })
	for id := range m.states {
		if ref, ok := img.Groups.Get(id); id != metadata.MetadataGroup && (!ok || ref.Partition.Change == nil) {
			delete(m.states, id)
		}
	}
}

// metadataGoal returns the members of the metadata's Raft group: the image names the nodes that
// vote, and all others are learners.
func metadataGoal(img *metadata.Image) (g memberGoal) {
	g.SkipsAbsent = true
	for _, n := range nodesOf(img) {
		switch {
		case n.MetadataReplica == 0:
		case n.Voter:
			g.Voters = append(g.Voters, n.MetadataReplica)
		default:
			g.Learners = append(g.Learners, n.MetadataReplica)
		}
	}
	return g
}

// stepRaftGroup takes a step in a Raft group, and returns its replica if this node leads it, else
// nil. doneIn is the term in which the Raft group was found to have the members of goal, 0 if it
// has not.
func (m *memberChanger) stepRaftGroup(id uint64, goal memberGoal) (r RaftReplica, doneIn uint64) {
	r, ok := m.cfg.RaftGroup(id)
	if !ok || !r.Status().Ready {
		delete(m.states, id)
		return nil, 0
	}
	s := m.states[id]
	if s == nil {
		s = &memberState{offers: map[uint64]int{}}
		m.states[id] = s
	}
	conf, caughtUp, ok := s.nextConfiguration(r)
	if !ok || conf.Term != r.Term() || id != metadata.MetadataGroup && s.current != conf.Term {
		return r, 0
	}
	goal.Offers = s.offers
	step := nextStep(conf, goal, caughtUp)
	wasDone := s.done
	s.done = step.Kind == stepDone
	if wasDone && !s.done && id == metadata.MetadataGroup {
		return r, 0 // no steps were taken since conf was asked for, so its progress may have any age
	}
	defer m.logStep(id, s, step) // Logging may block, and the step would be outdated afterwards.
	switch step.Kind {
	case stepDone:
		return r, conf.Term
	case stepPropose:
		s.moved = m.cfg.Clock.Now()
		s.propose(r, step)
	case stepTransfer:
		if now := m.cfg.Clock.Now(); now.Sub(s.transferred) >= transferInterval {
			s.transferred = now
			s.offers[step.Replica]++
			r.TransferTo(step.Replica)
		}
	}
	return r, 0
}

// logStep logs a step, unless the previous step had the same reason.
func (m *memberChanger) logStep(id uint64, s *memberState, step memberStep) {
	if s.logged == step.Why {
		return
	}
	s.logged = step.Why
	if step.Why == "" {
		return
	}
	topic, index := metadata.MetadataTopic, int32(0)
	if ref, ok := m.img.Groups.Get(id); ok {
		topic, index = ref.Topic.Name, ref.Partition.Index
	}
	m.cfg.Logger.Info("changing Raft group membership", "topic", topic, "partition", index, "group", id, "step", step.Why)
}

// nextConfiguration returns the configuration that arrived last, and asks for another. ok is false
// if a step has used it already, or while a proposed change is on its way. caughtUp is the commit
// index of the configuration before, for nextStep.
func (s *memberState) nextConfiguration(r RaftReplica) (conf multiraft.Configuration, caughtUp uint64, ok bool) {
	s.mu.Lock()
	conf, caughtUp = s.conf, cmp.Or(s.commit, s.conf.Commit)
	ok = s.unused && !s.proposing
	if s.unused {
		s.unused, s.commit = false, s.conf.Commit
	}
	if ok {
		s.adding = false // conf shows the learner
	}
	ask := !s.asked
	if ask {
		s.asked, s.outdated = true, false
	}
	s.mu.Unlock()
	if ask {
		r.Configuration(func(c multiraft.Configuration, err error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.asked = false
			if err == nil && !s.outdated {
				s.conf, s.unused = c, true
			}
		})
	}
	return conf, caughtUp, ok
}

// propose proposes a step's change. Its outcome is read from the next configuration.
func (s *memberState) propose(r RaftReplica, step memberStep) {
	s.mu.Lock()
	s.proposing = true
	s.adding = slices.ContainsFunc(step.Change.Changes, func(c *raftpb.ConfChangeSingle) bool {
		return c.GetType() == raftpb.ConfChangeAddLearnerNode
	})
	s.mu.Unlock()
	r.ProposeConfChange(step.Change, func(error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		// A configuration that has arrived, or is on its way, may be the one before the change.
		s.proposing, s.unused, s.outdated = false, false, true
	})
}

// catchingUp reports whether new replicas of the Raft group are receiving records. Replicas that are up to date or have
// been unresponsive for idleSlotTimeout do not count, because they use no bandwidth.
//
// Four other kinds of replica count as unresponsive: a replica on a full or hanging disk, which responds but reports
// that it is ineligible to lead; a replica of a corrupt leader, which may wait forever for records that the leader
// can't read; a new replica whose addition the Raft group can't commit; and a replica whose copy fails and starts over.
func (s *memberState) catchingUp(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	lags := s.adding
	self, _ := progressOf(s.conf, s.conf.Self)
	for _, p := range s.conf.Progress {
		if !p.Learner || p.Match >= s.commit {
			continue
		}
		lags = true
		if p.Active && !p.Ineligible && !p.CopyFails && !self.Damaged {
			s.moved = now
		}
	}
	return lags && now.Sub(s.moved) < idleSlotTimeout
}

// reportEnds tells the controller in the background which changes have ended, one after the other.
// While that is under way, ended is ignored: a later step finds the same changes again.
//
// The controller then has the replaced replicas deleted. So a quorum must first confirm each
// leader, by committing an entry in the final configuration, for two reasons:
//   - A leader that was deposed without knowing it may see a configuration that the Raft group has
//     left again, because the change was cancelled. Such a leader can't commit. Raft's own check of
//     the quorum is no lease, and does not exclude it.
//   - Once a majority has the entry on disk, it has the configuration there, too. Otherwise a power
//     cut of all nodes could bring back an earlier configuration, which needs the deleted replicas.
func (m *memberChanger) reportEnds(ctx context.Context, ended []endedChange) {
	if m.reporting != nil {
		select {
		case <-m.reporting:
			m.reporting = nil
		default:
			return
		}
	}
	if len(ended) == 0 {
		return
	}
	done := make(chan struct{})
	m.reporting = done
	m.tasks.Go(func() {
		defer close(done)
		for i, err := range m.confirmLeaders(ctx, ended) {
			e := ended[i]
			if err == nil {
				err = m.reportEnd(ctx, e)
			}
			if ctx.Err() != nil {
				return
			}
			p := e.ref.Partition
			logger := m.cfg.Logger.With("topic", e.ref.Topic.Name, "partition", p.Index)
			if err != nil { // the other changes may be reported all the same
				logger.Warn("failed to report a completed reassignment to the controller; retrying", "error", err)
				continue
			}
			logger.Info("replicas changed", "group", p.Group, "nodes", p.Nodes())
		}
	})
}

func (m *memberChanger) reportEnd(ctx context.Context, e endedChange) error {
	ctx, cancel := clock.WithTimeout(ctx, m.cfg.Clock, endTimeout)
	defer cancel()
	p := e.ref.Partition
	return m.cfg.Controller.EndChange(ctx, p.Group, p.Change.Number, p.Change.Target)
}

// confirmLeaders has all leaders confirmed at the same time, so that the waits for Raft groups that
// commit nothing do not add up. It returns the outcome for each.
func (m *memberChanger) confirmLeaders(ctx context.Context, ended []endedChange) []error {
	ctx, cancel := clock.WithTimeout(ctx, m.cfg.Clock, endTimeout)
	defer cancel()
	errs := make([]error, len(ended))
	tasks := clock.Group{Clock: m.cfg.Clock}
	for i, e := range ended {
		tasks.Go(func() { errs[i] = confirmLeader(ctx, m.cfg.Clock, e.leader, e.term) })
	}
	tasks.Wait()
	return errs
}

// confirmLeader waits until a quorum has an entry of a leader, and checks that it still leads the
// same term.
func confirmLeader(ctx context.Context, clk clock.Clock, l leader, term uint64) error {
	answer := make(chan error, 1)
	l.Confirm(func(err error) { answer <- err })
	err, late := clock.Recv(clk, ctx, answer)
	switch {
	case late != nil:
		return fmt.Errorf("waiting for a quorum to confirm the leader: %w", late)
	case err != nil:
		return fmt.Errorf("confirming the leader: %w", err)
	case l.Term() != term:
		return fmt.Errorf("the group's term is %d, it was %d", l.Term(), term)
	}
	return nil
}
