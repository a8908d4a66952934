package multiraft

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/multiraft/followers"
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Service holds the replicas of one node, and the shards and appliers that drive them.
type Service struct {
	cfg        Config
	shards     []*shard
	appliers   []*applier
	backlog    atomic.Int64  // bytes of entries that were received from leaders and are not durable here yet
	ineligible atomic.Bool   // see SetIneligible
	taken      atomic.Uint64 // leaderships; see LeadershipsTaken
	asleep     atomic.Int64  // replicas; see Asleep
	// overloaded says that a recent tick of this node was late.
	overloaded  atomic.Bool
	pulses      pulses
	nodeReports nodeReports
	nodeHealth  atomic.Pointer[leadership.NodeHealth] // see SetNodeHealth

	// The shards share these, because they share the log and the connections.
	sendQueues  *followers.SendQueues
	noticeTimer noticeTimer

	// logHangs says that the log has been stalled for long. Its replicas still answer heartbeats,
	// so they report that they are ineligible.
	logHangs atomic.Bool
	// writeTime is how long the log's writes have recently taken, in nanoseconds.
	writeTime atomic.Int64
	// baseLatency and logBacklog are the results of allowedLatency, in nanoseconds.
	baseLatency, logBacklog atomic.Int64
	// pauseNoticedAt is the uptime at which a shard last noticed a pause, in nanoseconds.
	pauseNoticedAt atomic.Int64

	changes  [leadership.Reasons]atomic.Uint64 // see LeaderChanges
	stopping atomic.Bool                       // see BeginShutdown

	mu          sync.RWMutex
	byRaftGroup map[uint64]*Replica
	byName      map[record.TopicPartition]*Replica
	spread      spread
	closed      bool

	// unregistered has the last unregistered *Replica of each Raft group, by its id, until its state machine is closed.
	unregistered sync.Map

	eventLists sync.Pool // of *[][]event: the messages of a frame, by shard

	shardWG, applierWG, tickWG sync.WaitGroup
	stop                       chan struct{}
}

// NewService makes a service. Start runs it, or the caller steps its workers.
func NewService(cfg Config) (*Service, error) {
	if err := cfg.setDefaults(); err != nil {
		return nil, err
	}
	s := &Service{
		cfg:         cfg,
		byRaftGroup: make(map[uint64]*Replica),
		byName:      make(map[record.TopicPartition]*Replica),
		spread:      newSpread(cfg.Shards),
		sendQueues:  followers.NewSendQueues(cfg.Queued),
		stop:        make(chan struct{}),
		pulses:      pulses{started: cfg.Clock.Now(), peers: make(map[int32]*pulse), ticked: make([]uint64, cfg.Shards)},
	}
	for i := range cfg.Shards {
		s.appliers = append(s.appliers, newApplier(cfg.Shards))
		s.shards = append(s.shards, newShard(s, i))
	}
	return s, nil
}

// Start gives each shard and applier a goroutine, and the tick another. Close waits for them.
func (s *Service) Start() {
	for _, sh := range s.shards {
		s.shardWG.Go(func() { sh.inbox.run(sh.Step) })
	}
	for _, a := range s.appliers {
		s.applierWG.Go(func() { a.inbox.run(a.Step) })
	}
	s.tickWG.Go(func() {
		t := time.NewTicker(s.cfg.TickInterval)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				s.Tick()
			case <-s.stop:
				return
			}
		}
	})
}

// LeadershipsTaken returns how often a replica here has become the leader of its Raft group and
// begun to serve, since the start.
func (s *Service) LeadershipsTaken() uint64 { return s.taken.Load() }

// Asleep returns how many replicas here belong to a Raft group that has nothing to do and costs no
// ticks.
func (s *Service) Asleep() int { return int(s.asleep.Load()) }

// PausedTime returns for how long in total, since the start, a shard did not run although it should
// have. The cause is a paused process or an overloaded machine. Pauses below half an election
// timeout do not count. With several shards it is the largest of their totals.
func (s *Service) PausedTime() (d time.Duration) {
	for _, sh := range s.shards {
		d = max(d, time.Duration(sh.pausedNanos.Load()))
	}
	return d
}

// Tick makes one raft tick due on every shard. Ticks do not add up while a shard is busy. Otherwise
// a process that was paused would start elections as soon as it continues.
func (s *Service) Tick() {
	s.pulseTick()
	s.watchLog()
	s.measureLatency()
	for _, sh := range s.shards {
		sh.tick()
	}
}

// Stepper is a shard or an applier.
type Stepper interface {
	// Step does the pending work, and returns true if there is more.
	Step() (more bool)
	// Ready says whether a step would have anything to do.
	Ready() bool
}

// Shards returns the shards, for a caller that steps them itself.
func (s *Service) Shards() []Stepper {
	out := make([]Stepper, len(s.shards))
	for i, sh := range s.shards {
		out[i] = sh
	}
	return out
}

// Appliers returns the appliers, for a caller that steps them itself.
func (s *Service) Appliers() []Stepper {
	out := make([]Stepper, len(s.appliers))
	for i, a := range s.appliers {
		out[i] = a
	}
	return out
}

// RegisterOptions describe a replica and its state machine.
type RegisterOptions struct {
	Topic     string
	Partition int32
	Group     uint64
	Replica   uint64 // this replica's id
	// Log is the id of the replica's log, which must exist. 0 stands for Group.
	Log uint64
	// Members are all replicas of the Raft group, this one included, as the metadata image has
	// them. Messages from others are dropped.
	Members []Member
	SM      StateMachine
	Cacher  Cacher // nil: all entries are synced before they are acknowledged
	// Campaign makes the replica campaign at once. It is set for the preferred leader, so that a
	// new Raft group, or one whose replicas have all restarted, has a leader without waiting for a
	// timeout. If there is a leader, the pre-vote fails.
	Campaign bool
	// Preferred is the node of the preferred leader. Replicas for which it is equal are spread over the shards.
	Preferred int32
	// Ineligible is as for Replica.SetIneligible.
	Ineligible bool
	// KeepTimes makes the replica, while it leads, record when it last heard from each follower,
	// for Progress. It costs a reading of the clock for each answer of a follower.
	KeepTimes bool
	// TellAtOnce makes the replica, while it leads, send each new commit index to followers at
	// once. Otherwise they may get it a little later, with half as many messages (notices.go).
	TellAtOnce bool
}

// Register adds a replica and starts it. A replica whose log is corrupt is fenced from the start:
// it neither votes nor leads.
func (s *Service) Register(o RegisterOptions) (*Replica, error) {
	if o.Log == 0 {
		o.Log = o.Group
	}
	log := s.cfg.Log.Group(o.Log)
	if log == nil {
		return nil, fmt.Errorf("multiraft: group %d has no log %d", o.Group, o.Log)
	}
	if o.SM == nil || o.Replica == 0 {
		return nil, fmt.Errorf("multiraft: group %d: a state machine and a replica id are required", o.Group)
	}
	d := newDriver(s, log, o)
	r := d.replica
	key := record.TopicPartition{Topic: o.Topic, Partition: o.Partition}

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return nil, ErrStopped
	case s.byRaftGroup[o.Group] != nil:
		return nil, fmt.Errorf("multiraft: group %d is registered already", o.Group)
	case s.byName[key] != nil:
		return nil, fmt.Errorf("multiraft: %s-%d is registered already, as group %d", o.Topic, o.Partition, s.byName[key].raftGroup)
	}

	worker := s.spread.choose(r.class)
	if earlier, ok := s.unregistered.Load(o.Group); ok {
		worker = earlier.(*Replica).shard.index // Otherwise that replica could report its status after this one.
	}
	s.spread.add(r.class, worker)
	r.shard = s.shards[worker]
	d.shard = r.shard
	d.applier = s.appliers[worker]
	s.byRaftGroup[o.Group] = r
	s.byName[key] = r

	// This is posted under the lock, so that it precedes every other event for the replica.
	r.shard.post(event{kind: evShard, fn: func() { d.shard.start(d) }})
	return r, nil
}

// Unregister stops the replica of a topic partition. Proposals under way end with
// ErrUnknownOutcome, queued ones with ErrStopped. done, if set, is called once the state machine is
// closed, and nothing uses it from then on. While the service closes, which stops all replicas, the
// error is ErrStopped and done is not called.
func (s *Service) Unregister(topic string, partition int32, done func()) error {
	key := record.TopicPartition{Topic: topic, Partition: partition}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.byName[key]
	switch {
	case r == nil:
		return fmt.Errorf("multiraft: no replica of %s-%d here", topic, partition)
	case s.closed:
		return ErrStopped // the shard may have ended, and could not close the state machine before it calls done
	}
	delete(s.byName, key)
	delete(s.byRaftGroup, r.raftGroup)
	s.spread.remove(r.class, r.shard.index)

	s.unregistered.Store(r.raftGroup, r)
	r.shard.post(event{replica: r, kind: evStop, fn: func() {
		s.unregistered.CompareAndDelete(r.raftGroup, r)
		if done != nil {
			done()
		}
	}})
	return nil
}

// Lookup finds the replica of a topic partition.
func (s *Service) Lookup(topic string, partition int32) (*Replica, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	r := s.byName[record.TopicPartition{Topic: topic, Partition: partition}]
	return r, r != nil
}

// Group finds the replica of a Raft group.
func (s *Service) Group(id uint64) (*Replica, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	r := s.byRaftGroup[id]
	return r, r != nil
}

// Log finds a replica by the id of its log.
func (s *Service) Log(id uint64) (*Replica, bool) {
	if r, ok := s.Group(id); ok && r.logID == id {
		return r, true
	}
	for _, r := range s.Replicas() {
		if r.logID == id {
			return r, true
		}
	}
	return nil, false
}

// Replicas returns all replicas, by ascending id of their Raft groups.
func (s *Service) Replicas() []*Replica {
	s.mu.RLock()
	out := make([]*Replica, 0, len(s.byRaftGroup))
	for _, r := range s.byRaftGroup {
		out = append(out, r)
	}
	s.mu.RUnlock()
	slices.SortFunc(out, func(a, b *Replica) int { return cmp.Compare(a.raftGroup, b.raftGroup) })
	return out
}

// HandleEnvelopes gives messages from another node to the shards. It locks each shard's inbox once,
// not once a message. Messages to replicas that are not here are dropped, because only the metadata
// image creates replicas, never a message (rule 4). Appends are dropped, too, while
// MaxAppendBacklog is exceeded.
func (s *Service) HandleEnvelopes(from int32, envs []transport.Envelope) {
	lists, _ := s.eventLists.Get().(*[][]event)
	if lists == nil {
		lists = new([][]event)
		*lists = make([][]event, len(s.shards))
	}
	byShard := *lists
	var toWake []Peer // leaders that have offered sleep to a replica that is not here
	s.mu.RLock()
	for i := range envs {
		env := &envs[i]
		if env.Kind == transport.KindPulse {
			s.pulseReceived(from, env.Body)
			continue
		}
		r := s.byRaftGroup[env.Group]
		if r == nil || env.To != r.id {
			if env.Kind == transport.KindSleep {
				toWake = append(toWake, NewPeer(from, env.Group, env.To, env.From, s.cfg.Sender))
			}
			continue
		}
		ev := event{replica: r, kind: evMessage, node: from, env: *env}
		if env.Kind == transport.KindRaft {
			if env.Raft.GetFrom() != env.From || env.Raft.GetTo() != env.To {
				continue
			}
			if n := entryBytes(env.Raft.Entries); n > 0 || followers.IsTrimmedProbe(env.Raft) {
				if s.backlog.Load() > s.cfg.MaxAppendBacklog {
					continue
				}
				s.backlog.Add(n)
				ev.backlog = n
			}
		}
		byShard[r.shard.index] = append(byShard[r.shard.index], ev)
	}
	s.mu.RUnlock()
	for _, leader := range toWake {
		// As in refuseSleep. The lock is not held, because Send may call HandleDropped.
		leader.Send(transport.KindWake, nil)
	}
	for i, evs := range byShard {
		if len(evs) > 0 {
			s.shards[i].post(evs...)
			clear(evs)
			if cap(evs) > s.shards[i].inbox.maxReused {
				evs = nil
			}
			byShard[i] = evs[:0]
		}
	}
	s.eventLists.Put(lists)
}

// entryBytes returns the bytes of data in entries.
func entryBytes(entries []*raftpb.Entry) (n int64) {
	for i := range entries {
		n += int64(len(entries[i].Data))
	}
	return n
}

// HandleDropped says that messages to a replica were lost before they left this node.
func (s *Service) HandleDropped(_ int32, raftGroup, to uint64, snapshot bool) {
	if r, ok := s.Group(raftGroup); ok {
		r.post(func(d *driver) { d.messageLost(to, snapshot) })
	}
}

// Close stops all replicas, closes their state machines, and waits for the goroutines. It may be
// called again. The caller of a service that was never started must step it to the end.
func (s *Service) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	close(s.stop)
	s.mu.Unlock()
	for _, r := range s.Replicas() {
		r.shard.post(event{replica: r, kind: evStop})
	}
	// Shards end before appliers, because they give them the state machines to close.
	for _, sh := range s.shards {
		sh.inbox.close()
	}
	s.tickWG.Wait()
	s.shardWG.Wait()
	for _, a := range s.appliers {
		a.inbox.close()
	}
	s.applierWG.Wait()
	return nil
}

// mix is a hash that spreads consecutive ids evenly: the finaliser of splitmix64.
func mix(x uint64) uint64 {
	x ^= x >> 30
	x *= 0xbf58476d1ce4e5b9
	x ^= x >> 27
	x *= 0x94d049bb133111eb
	return x ^ x>>31
}
