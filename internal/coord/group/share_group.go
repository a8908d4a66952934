package group

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/coord/group/share"
)

// shareGroup is the state of a share group (KIP-932). It implements protocol and kind. Its calls to
// the leaders of partitions are in share_partitions.go.
type shareGroup struct {
	membership
	state *share.Group
	// changed is when this node last changed the group, in ms since 1970, or 0.
	changed int64

	calls []*leaderCall // the calls to partition leaders that are in flight
	// adminChanges counts the administrative changes of the group. The result of a call that began before such a change
	// is ignored.
	adminChanges int
	retry        coord.Timer   // while this timer is set, preparePending starts no call
	backoff      time.Duration // the current delay of retry, 0 after a success
}

// errIsShareGroup rejects requests about committed offsets, which a share group does not have.
var errIsShareGroup = fmt.Errorf("%w: the id belongs to a share group", errWrongType)

func newShareGroup(s *shard, g *group) *shareGroup {
	sg := &shareGroup{state: share.New(g.id)}
	sg.membership = newMembership(s, g, sg)
	sg.retry = coord.NewTimer(func(time.Duration) { sg.runQueue() })
	return sg
}

// findShareGroup returns a share group whose queue has room for another request. If create is set, it creates a missing
// group.
func (s *shard) findShareGroup(id string, create bool) (*shareGroup, error) {
	g, err := s.find(id)
	if create && errors.Is(err, ErrGroupNotFound) {
		if g, err = s.findOrCreate(id); err == nil {
			g.share = newShareGroup(s, g)
		}
	}

	switch {
	case err != nil:
		return nil, err
	case g.share == nil:
		return nil, wrongType(id, TypeShare)
	case g.share.queueFull():
		return nil, ErrNotAvailable
	}
	return g.share, nil
}

// askShare is askRecent for a request to a share group.
func askShare[T any](c *Coordinator, id string, create bool, age time.Duration, done func(T, error), handle func(*shareGroup, func(T, error))) {
	var none T
	if id == "" || len(id) > math.MaxInt16 {
		done(none, ErrInvalidGroupID)
		return
	}

	askRecent(c, id, age, done, func(s *shard, done func(T, error)) {
		sg, err := s.findShareGroup(id, create)
		if err != nil {
			s.Reply(func() { done(none, err) })
			return
		}
		handle(sg, done)
	})
}

// replayShare replays a record of a share group.
func (s *shard) replayShare(key, value []byte) error {
	id, k, err := share.ParseKey(key)
	if err != nil {
		return err
	}

	g := s.groups[id]
	if g == nil && value == nil {
		return nil // The tombstone has nothing to delete.
	}
	if g == nil {
		g = s.create(id)
	}
	if g.share == nil {
		g.share = newShareGroup(s, g)
	}

	err = g.share.state.Replay(k, value)
	if !g.share.state.Written() {
		g.share = nil
	}
	return err
}

func (sg *shareGroup) env() *share.Env {
	c := sg.shard.coordinator
	return &share.Env{
		Topics:    c.topics(),
		Round:     c.cfg.mirrorRound,
		Keeps:     sg.keeps,
		MaxSize:   c.cfg.Settings.ShareMaxSize,
		MaxBytes:  c.cfg.Limits.GroupBytes,
		FreeBytes: c.headroom().forMembers(sg.group),
	}
}

// keeps implements share.Env.Keeps.
func (sg *shareGroup) keeps(topic string) bool {
	image := sg.shard.coordinator.cfg.Image
	if image == nil {
		return false
	}

	set := image().GroupConfigs.At(sg.group.id)
	kept, _ := config.ParseKept(set[config.ShareKeep])
	return kept[topic] > 0 || config.Layers{}.Group(set).Int(config.ShareDeliveryDelay) > 0
}

// eagerInterval is the heartbeat interval of members whose partitions are being prepared.
const eagerInterval = 50 * time.Millisecond

// ShareHeartbeat handles the heartbeat of a share group's member, with which it also joins and
// leaves.
func (c *Coordinator) ShareHeartbeat(hb share.Heartbeat, done func(ConsumerAnswer, error)) {
	if err := hb.Check(); err != nil {
		done(ConsumerAnswer{}, err)
		return
	}

	joins := hb.Epoch == 0
	askShare(c, hb.Group, joins, c.heartbeatAge(), done, func(sg *shareGroup, done func(ConsumerAnswer, error)) {
		var answer ConsumerAnswer
		sg.enqueue(operation{
			member: hb.ID,
			run:    func(ch *consumer.Change) error { return sg.state.Begin(ch, sg.env(), &hb) },
			assigned: func(ch *consumer.Change) error {
				answer.Answer = sg.state.Answer(ch, &hb)
				if hb.Epoch < 0 {
					return nil // The member has left.
				}

				timeout, interval := c.cfg.Share(hb.Group)
				sg.renew(hb.ID, timeout)
				answer.Interval = interval
				if len(sg.state.Pending(sg.env())) > 0 {
					answer.Interval = min(interval, max(eagerInterval, sg.backoff))
				}
				return nil
			},
			then: func() {
				// A group that is busy with writes may not become idle before this member leaves.
				if hb.Epoch >= 0 {
					sg.preparePending()
				}
			},
			done: func(err error) { done(answer, err) },
		})
	})
}

// DescribeShare describes a share group. If there is none with this id, done gets ErrGroupNotFound.
func (c *Coordinator) DescribeShare(id string, done func(share.Description, error)) {
	askShare(c, id, false, 0, done, func(sg *shareGroup, done func(share.Description, error)) {
		var d share.Description
		sg.enqueue(operation{
			run: func(*consumer.Change) error {
				d = sg.state.Describe()
				return nil
			},
			done: func(err error) { done(d, err) },
		})
	})
}

// The methods of protocol. Members have no rebalance timer.

func (sg *shareGroup) active() bool {
	return sg.group.share == sg && sg.shard.groups[sg.group.id] == sg.group
}

func (sg *shareGroup) size() int                { return sg.state.Size() }
func (sg *shareGroup) has(id string) bool       { return sg.state.Has(id) }
func (sg *shareGroup) epoch(id string) int32    { return sg.state.Epoch(id) }
func (sg *shareGroup) missedStep(*session) bool { return false }

func (sg *shareGroup) ended(_ error, proceed func()) {
	sg.changed = sg.shard.coordinator.WallTime()
	proceed()
}

func (sg *shareGroup) remove(ch *consumer.Change, id string) { sg.state.Remove(ch, id) }
func (sg *shareGroup) settle(ch *consumer.Change, _ bool)    { sg.state.Settle(ch, sg.env()) }

func (sg *shareGroup) begin() func(*consumer.Change) ([]coord.Record, error) {
	return func(ch *consumer.Change) ([]coord.Record, error) { return logRecords(ch.Records), nil }
}

func (sg *shareGroup) idle() {
	if sg.writing || len(sg.calls) > 0 {
		return
	}
	if !sg.state.Written() {
		sg.group.share = nil // Every attempt to join was rejected.
		return
	}

	sg.preparePending()
}

// preparePending starts a call for the pending topics, unless a call or its backoff is under way. The group's state must
// be committed.
func (sg *shareGroup) preparePending() {
	if len(sg.calls) > 0 || sg.retry.IsSet() {
		return
	}

	if pending := sg.state.Pending(sg.env()); len(pending) > 0 {
		sg.prepare(pending, func(error) {})
	}
}

// The methods of kind. A share group has no committed offsets.

func (sg *shareGroup) listed() Listed {
	return Listed{sg.group.id, TypeShare, sg.state.State(), TypeShare}
}

func (sg *shareGroup) deletable() bool {
	return !sg.inUse() && len(sg.calls) == 0 && len(sg.state.Topics()) == 0
}

// sharePartitionBytes estimates the memory of a share group without retries in one partition.
const sharePartitionBytes = 256

// memory includes the group's state in its partitions. Their replicas hold it, but only the coordinator can reject a new
// group as a whole.
func (sg *shareGroup) memory() int {
	n := sg.state.Bytes() + memberBytes*sg.size()
	for _, t := range sg.state.Topics() {
		n += int(t.Ready) * (sharePartitionBytes + len(sg.group.id))
	}
	return n
}

func (sg *shareGroup) hasOnlyOffsets() bool       { return false }
func (sg *shareGroup) tombstones() []coord.Record { return logRecords(sg.state.Tombstones()) }
func (sg *shareGroup) resume(*shard)              { sg.runQueue() }
func (sg *shareGroup) changing() bool             { return false }

func (sg *shareGroup) checkCommit(*shard, *CommitRequest) error           { return errIsShareGroup }
func (sg *shareGroup) checkTransactional(*shard, *TxnCommitRequest) error { return errIsShareGroup }
func (sg *shareGroup) checkFetch(*FetchRequest) error                     { return nil }
func (sg *shareGroup) checkDeleteOffsets() error                          { return errIsShareGroup }

func (sg *shareGroup) subscriptions() func(string) bool { return func(string) bool { return false } }

func (sg *shareGroup) loaded(s *shard) {
	timeout, _ := s.coordinator.cfg.Share(sg.group.id)
	for _, id := range sg.state.Members() {
		sg.renew(id, timeout)
	}
}

func (sg *shareGroup) unloaded(s *shard) {
	sg.failQueue()
	for _, c := range sg.calls {
		s.Reply(func() { c.dropped(ErrNotCoordinator) })
	}
	sg.calls = nil
}

// retention forgets deleted topics, and finds new partitions of the topics in share.keep.unfinished. A share group
// expires only when it has no topics left.
func (sg *shareGroup) retention(s *shard) unusedSinceFunc {
	gone := func(t share.Topic) bool { return s.coordinator.topics().WithID(t.ID) == nil }
	if tracked := sg.state.Topics(); slices.ContainsFunc(tracked, gone) {
		s.afterRead(func() {
			sg.enqueue(operation{
				run: func(ch *consumer.Change) error {
					sg.state.Delete(ch, gone)
					return nil
				},
				done: func(error) {},
			})
		})
	}

	if len(sg.state.Unkept(sg.env())) > 0 {
		s.afterRead(func() {
			sg.enqueue(operation{
				run: func(ch *consumer.Change) error {
					sg.state.Keep(ch, sg.env())
					return nil
				},
				done: func(error) {},
			})
		})
	}

	return func(string, *offset) (int64, bool) { return 0, false }
}
