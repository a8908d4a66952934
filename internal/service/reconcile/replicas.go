package reconcile

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/cow"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// localReplicas opens and deletes this node's replicas as the metadata image asks for.
type localReplicas struct {
	cfg *Config
	// replace requests the replacement of a corrupt replica.
	replace func(raftGroup, replica uint64)
	wake    chan struct{}
	// registered says that the node has registered with the cluster, so its image no longer predates its start.
	registered atomic.Bool

	// Only the goroutine of run uses the following fields, up to mu.
	applied       cow.Map[string, *metadata.Topic] // topics as they were last reconciled, by name
	brokerConfigs brokerConfigs                    // broker configs as they were last reconciled
	slots         map[uint64]bool                  // Raft groups whose replica counts towards MostReplicas
	due           []opening                        // replicas that openDue opens next
	rest          []opening                        // replicas that openRest opens
	closed        int                              // replicas closed for lack of memory, as last logged
	leftovers     leftovers
	departing     map[uint64]bool // Raft groups that are asked whether this node's replica may be deleted

	departures *departures

	mu      sync.Mutex
	learned learnedNodes            // the newest list of nodes that Learned has received
	index   uint64                  // the index of the last image that was reconciled
	failed  map[uint64]*openFailure // by replica
	waits   []chan struct{}         // closed after the next reconciliation
}

// brokerConfigs are the broker configs that an image sets for all nodes, and for this one.
type brokerConfigs struct {
	cluster, node map[string]string
}

// learnedNodes are nodes of the cluster as of a metadata index. They may have joined while this node was away. One of
// them may lead the metadata, or need this node's vote to be elected. Only the leader sends the image that names them,
// so this node must be connected to them before it can receive that image.
type learnedNodes struct {
	index uint64
	nodes []*metadata.Node
}

// withLearned returns img with the learned nodes, if img is older.
func (l *localReplicas) withLearned(img *metadata.Image) *metadata.Image {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.learned.index <= img.Index {
		return img
	}
	later := *img
	later.Nodes = maps.Clone(img.Nodes)
	for _, n := range l.learned.nodes {
		later.Nodes[n.ID] = n
	}
	return &later
}

// errMemory is why a replica was not opened: the node has as many as it has memory for.
var errMemory = errors.New("no memory for more partitions")

// errReplaced is the reason for fencing a replica that the metadata mark as lost.
var errReplaced = fmt.Errorf("%w: it was found corrupt earlier, and is being replaced", multiraft.ErrFenced)

// openFailure is why a replica could not be opened.
type openFailure struct {
	err   error
	retry bool // open it again with the next reconciliation
}

func newLocalReplicas(cfg *Config, replace func(raftGroup, replica uint64)) *localReplicas {
	l := &localReplicas{
		cfg: cfg, replace: replace, wake: make(chan struct{}, 1),
		failed: map[uint64]*openFailure{}, departing: map[uint64]bool{}, slots: map[uint64]bool{},
	}
	l.departures = &departures{cfg: cfg, wake: make(chan struct{}, 1), asked: map[leftover]bool{}, answers: func() { wake(l.wake) }}
	l.leftovers = leftovers{cfg: cfg, departures: l.departures, logs: true, logless: map[uint64]bool{}}
	return l
}

func (l *localReplicas) run(ctx context.Context) {
	if !l.awaitClock(ctx) {
		return
	}
	for {
		l.reconcile(ctx, l.cfg.Metadata.Image())
		if _, err := clock.Recv(l.cfg.Clock, ctx, l.wake); err != nil {
			return
		}
	}
}

// awaitClock waits for Config.ClockReady, and meanwhile connects to the peers that know the time. It
// returns false if ctx ends first.
func (l *localReplicas) awaitClock(ctx context.Context) bool {
	for l.cfg.ClockReady != nil && ctx.Err() == nil {
		l.updatePeers(l.withLearned(l.cfg.Metadata.Image()))
		if clock.Select(l.cfg.Clock, l.cfg.ClockReady, l.wake, ctx.Done()) == 0 {
			break
		}
	}
	return ctx.Err() == nil
}

// await returns once an image of index, or a later one, has been reconciled.
func (l *localReplicas) await(ctx context.Context, index uint64) error {
	for {
		l.mu.Lock()
		if l.index >= index {
			l.mu.Unlock()
			return nil
		}
		wait := make(chan struct{})
		l.waits = append(l.waits, wait)
		l.mu.Unlock()
		if _, err := clock.Recv(l.cfg.Clock, ctx, wait); err != nil {
			return err
		}
	}
}

func (l *localReplicas) reconcile(ctx context.Context, img *metadata.Image) {
	if l.registered.Load() && slices.Contains(img.Retired, l.cfg.Dir) {
		l.cfg.Fail(ErrRemoved) // Learned sees only removals that img lacks
	}
	l.updatePeers(l.withLearned(img))
	// Deleted topics are handled first, because a new topic may have the name of a deleted one.
	l.deleteTopics(ctx, img)
	if !l.openTopics(ctx, img) {
		return
	}
	l.deleteDeparted(ctx, img)
	l.applyBrokerConfigs(img)
	l.leftovers.deleteLogs(ctx, img)
	l.leftovers.deleteDirectories(ctx, img)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.index = img.Index
	for _, w := range l.waits {
		close(w)
	}
	l.waits = nil
}

// updatePeers connects to the registered nodes, disconnects from removed ones, and tells the
// metadata's Raft group where its replicas are.
func (l *localReplicas) updatePeers(img *metadata.Image) {
	cfg := l.cfg
	for _, n := range nodesOf(img) {
		if n.ID == cfg.Node || n.RaftAddr == "" {
			continue
		}
		if err := cfg.Peers.AddPeer(n.ID, n.RaftAddr); err != nil {
			cfg.Logger.Error("a registered node can't be reached by its address", "node", n.ID, "addr", n.RaftAddr, "error", err)
		}
	}
	if !l.registered.Load() {
		l.addConfiguredPeers()
	}
	if members := metadataMembers(img); len(members) > 0 {
		if r, ok := cfg.RaftGroup(metadata.MetadataGroup); ok {
			r.SetMembers(members)
		}
	}
	// An image from before the node was started may lack nodes of --peers. So no peer is removed
	// yet.
	peers, ok := cfg.Peers.(interface{ RemovePeer(node int32) })
	if !l.registered.Load() || img.Nodes[cfg.Node] == nil || !ok {
		return
	}
	for _, id := range cfg.Peers.Peers() {
		if img.Nodes[id] == nil {
			cfg.Logger.Info("a node is no longer a member of the cluster", "node", id)
			peers.RemovePeer(id)
		}
	}
}

// addConfiguredPeers connects to the nodes of --peers that the node has no address of yet. An address from the
// metadata, or from another node, is more recent than a configured address, and must not be overwritten: a node that
// answers the metadata's leader at a wrong address gets no metadata that could correct it.
func (l *localReplicas) addConfiguredPeers() {
	known := l.cfg.Peers.Peers()
	for _, p := range l.cfg.Configured {
		if p.ID == l.cfg.Node || slices.Contains(known, p.ID) {
			continue
		}
		if err := l.cfg.Peers.AddPeer(p.ID, p.Addr); err != nil {
			l.cfg.Logger.Error("a node of --peers can't be reached by its address", "node", p.ID, "addr", p.Addr, "error", err)
		}
	}
}

// deleteTopics deletes this node's replicas of topics that the image does not have any more.
func (l *localReplicas) deleteTopics(ctx context.Context, img *metadata.Image) {
	deleted := map[uuid.UUID]string{}
	for _, name := range slices.Sorted(cow.Changed(l.applied, img.Topics)) {
		old := l.applied.At(name)
		if old == nil || isSame(old, img.Topics.At(name)) {
			continue
		}
		l.leftovers.logs = true
		for _, p := range old.Partitions {
			if _, open := l.cfg.OpenReplica(p.Group); !open {
				l.forgetFailure(p, nil)
				continue
			}
			if err := l.delete(ctx, img, p.Group); err != nil && ctx.Err() == nil {
				l.cfg.Logger.Error("deleting a partition", "topic", old.Name, "partition", p.Index, "error", err)
			}
		}
		deleted[old.ID] = name
	}
	l.cfg.DropTopics(deleted)
}

// openTopics reconciles the replicas of topics that are new or have changed, or of all topics if a
// failed replica is to be opened again. It returns false if the node is stopping, and leaves out
// the other topics then: there may be many thousands.
func (l *localReplicas) openTopics(ctx context.Context, img *metadata.Image) bool {
	if l.hasCapacity() {
		l.retryAfter(errMemory)
	}
	retries := l.retries()
	names := cow.Changed(l.applied, img.Topics)
	if len(retries) > 0 {
		names = img.Topics.Keys()
	}
	for _, name := range slices.Sorted(names) {
		old, topic := l.applied.At(name), img.Topics.At(name)
		if topic == nil {
			continue
		}
		if !isSame(old, topic) {
			old = nil
		}
		for i, p := range topic.Partitions {
			if ctx.Err() != nil {
				return false
			}
			if old != nil && i < len(old.Partitions) {
				l.forgetFailure(old.Partitions[i], p)
			}
			l.reconcilePartition(ctx, img, topic, p)
		}
		if old != nil && !maps.Equal(old.Configs, topic.Configs) {
			l.cfg.Partitions.Reconfigure(name)
		}
		l.leftovers.logs = l.leftovers.logs || old != nil && !slices.Equal(old.Partitions, topic.Partitions)
	}
	if !l.openRest(ctx) {
		return false
	}
	l.applied = img.Topics
	l.forgetUntried(retries)
	l.logClosed()
	return true
}

// isSame reports whether two images have the same topic under a name. A topic that was deleted and
// created again is another one.
func isSame(old, now *metadata.Topic) bool { return old != nil && now != nil && old.ID == now.ID }

// logClosed logs how many replicas are closed for lack of memory, when that has changed. There may
// be thousands.
func (l *localReplicas) logClosed() {
	l.mu.Lock()
	closed := 0
	for _, f := range l.failed {
		if errors.Is(f.err, errMemory) {
			closed++
		}
	}
	l.mu.Unlock()
	switch {
	case closed == l.closed:
		return
	case closed > 0:
		l.cfg.Logger.Error("this node has no memory for all partitions that it holds, and leaves some closed: give it more (--memory-limit), delete topics, "+
			"or move partitions to other nodes", "open", len(l.slots), "closed", closed)
	default:
		l.cfg.Logger.Info("all partitions of this node are open again: there is memory for them", "open", len(l.slots))
	}
	l.closed = closed
}

// deleteDeparted deletes the replicas whose Raft groups have said by now that they are not members. If that frees
// capacity for replicas that are closed for lack of memory, the next reconciliation, which opens them, follows at once.
func (l *localReplicas) deleteDeparted(ctx context.Context, img *metadata.Image) {
	for _, id := range slices.Sorted(maps.Keys(l.departing)) {
		delete(l.departing, id)
		if ref, ok := img.Groups.Get(id); ok {
			l.reconcilePartition(ctx, img, ref.Topic, ref.Partition)
		}
	}
	l.openRest(ctx)
	if l.closed > 0 && l.hasCapacity() {
		wake(l.wake)
	}
}

func (l *localReplicas) applyBrokerConfigs(img *metadata.Image) {
	now := brokerConfigs{cluster: img.BrokerConfigs[-1], node: maps.Clone(img.BrokerConfigs[l.cfg.Node])}
	delete(now.node, metadata.BalancerHistory) // It is no config, and must not wake the maintenance of all partitions.
	if !maps.Equal(now.cluster, l.brokerConfigs.cluster) || !maps.Equal(now.node, l.brokerConfigs.node) {
		l.cfg.Partitions.Reconfigure("")
	}
	l.brokerConfigs = now
}

// reconcilePartition makes this node's replica of a partition the one that the image names, and
// tells it where the others are. openRest must follow.
func (l *localReplicas) reconcilePartition(
	ctx context.Context, img *metadata.Image, topic *metadata.Topic, p *metadata.Partition,
) {
	cfg := l.cfg
	logger := cfg.Logger.With("topic", topic.Name, "partition", p.Index)
	want, wanted := p.Held(cfg.Node, cfg.Dir)
	have, open := cfg.OpenReplica(p.Group)
	if open && have != want.ID && (wanted && cfg.Logs.Group(p.LogOf(want)) != nil || discarded(cfg, p)) {
		// The node has started with an old image, which named an earlier replica. Deleting that replica needs a leader,
		// and the election may need the wanted replica, which has run before. So the earlier replica is only closed,
		// and deleteLogs deletes it later. A replica that a recovery has discarded is treated the same way.
		if err := cfg.Partitions.Stop(p.Group, func() { wake(l.wake) }); err != nil {
			logger.Error("closing an earlier replica", "error", err)
			return
		}
		l.leftovers.logs, open = true, false
		if !wanted {
			delete(l.slots, p.Group)
		}
	}
	if open && (!wanted || have != want.ID) {
		if r, ok := cfg.RaftGroup(p.Group); ok && p.Lost(have) {
			r.Fence(errReplaced) // replacer.keepFenced may not have marked its log as corrupt
		}
		if !l.departures.mayDelete(leftover{raftGroup: p.Group, replica: have, damaged: p.Lost(have)}) {
			l.departing[p.Group] = true
			return
		}
		logger.Info("deleting a replica that is no longer assigned to this node", "group", p.Group, "replica", have)
		if err := l.delete(ctx, img, p.Group); err != nil {
			if ctx.Err() == nil {
				logger.Error("deleting a replica", "error", err)
			}
			return
		}
		open = false
	}
	if open {
		if r, ok := cfg.RaftGroup(p.Group); ok {
			r.SetMembers(partition.MembersFor(p, have))
		}
		return
	}
	if !wanted || l.hasFailed(want.ID) {
		return
	}
	o := opening{topic: topic, part: p, replica: want, hasRun: cfg.Logs.Group(p.LogOf(want)) != nil}
	if o.hasRun {
		l.openSoon(o)
	} else {
		l.rest = append(l.rest, o)
	}
}

// discarded reports whether an open replica that the image does not name is from before the
// partition's last recovery. Such replicas could elect a leader of their own.
func discarded(cfg *Config, p *metadata.Partition) bool {
	if p.Recovery.Number == 0 {
		return false
	}
	r, ok := cfg.RaftGroup(p.Group)
	return ok && (p.Recovery.Pending() || r.Term() < p.Recovery.Term)
}

// delete removes the log and files of the replica that is open for a Raft group, which img lacks.
func (l *localReplicas) delete(ctx context.Context, img *metadata.Image, raftGroup uint64) error {
	if err := l.leftovers.saveImage(ctx, img); err != nil {
		return err
	}
	err := l.cfg.Partitions.Delete(raftGroup)
	if err == nil {
		delete(l.slots, raftGroup)
	}
	return err
}

// hasFailed says whether a replica could not be opened and is not to be tried again yet.
func (l *localReplicas) hasFailed(replica uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.failed[replica]
	return f != nil && !f.retry
}

// recordOpen records the outcome of opening a replica, and returns the error of the attempt before,
// if there was one.
func (l *localReplicas) recordOpen(replica uint64, err error) (before error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if f := l.failed[replica]; f != nil {
		before = f.err
	}
	if err == nil {
		delete(l.failed, replica)
	} else {
		l.failed[replica] = &openFailure{err: err}
	}
	return before
}

// retryAfterStorageErrors has replicas opened again that could not be opened for lack of disk space. Corrupt replicas
// stay closed, because space does not repair them.
func (l *localReplicas) retryAfterStorageErrors() {
	if l.retryAfter(partition.ErrStorage) {
		wake(l.wake)
	}
}

// retryAfter marks the replicas that could not be opened because of cause for another attempt, and
// reports whether there are any.
func (l *localReplicas) retryAfter(cause error) (any bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.failed {
		if errors.Is(f.err, cause) && !beyondRepair(f.err) {
			f.retry, any = true, true
		}
	}
	return any
}

// retries returns the failures that are marked for another attempt, by replica.
func (l *localReplicas) retries() map[uint64]*openFailure {
	l.mu.Lock()
	defer l.mu.Unlock()
	marked := map[uint64]*openFailure{}
	for replica, f := range l.failed {
		if f.retry {
			marked[replica] = f
		}
	}
	return marked
}

// forgetFailure forgets why this node's replica of a partition could not be opened, if the partition is not here any
// more, and frees its slot. now is the partition as it is at present, nil if it was deleted.
func (l *localReplicas) forgetFailure(old, now *metadata.Partition) {
	was, _ := old.Held(l.cfg.Node, l.cfg.Dir)
	if is, held := now.Held(l.cfg.Node, l.cfg.Dir); !held || is.ID != was.ID {
		l.mu.Lock()
		if l.failed[was.ID] != nil {
			delete(l.slots, old.Group)
		}
		delete(l.failed, was.ID)
		l.mu.Unlock()
	}
}

// forgetUntried forgets the failures in retries for which openTopics made no attempt, because the image does not give
// their replicas to this node any more. Failures that a check of the disk has marked in the meantime stay for the next
// reconciliation.
func (l *localReplicas) forgetUntried(retries map[uint64]*openFailure) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.failed, func(replica uint64, f *openFailure) bool { return retries[replica] == f })
}
