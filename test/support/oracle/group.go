package oracle

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// GroupLoad describes a consumer group.
type GroupLoad struct {
	Name    string
	Brokers []string
	Topics  []string
	Members int
	// Rate bounds the records that each member consumes in a second; 0: no limit.
	Rate int
	// Identify looks up each record in the ledger. Without it only the offsets are checked.
	Identify bool
}

// Group is a consumer group whose members commit their consumed offsets, and a client that fetches
// the committed offsets. It checks that committed offsets never go back, and that a member begins
// at the committed offset when it is assigned a partition.
//
// A commit without an answer may be carried out late, and may then replace a later one of the same
// member, which is correct. To exclude that, the member leaves after such a commit, and joins again
// as a new one. The coordinator refuses commits of earlier generations.
type Group struct {
	load    GroupLoad
	ledger  *Ledger
	records *groupLedger
	cancel  context.CancelFunc
	done    sync.WaitGroup
	again   []chan struct{} // by member: tells it to leave and join again

	mu     sync.Mutex
	last   error
	joined int
	kept   int
}

// groupPoll is the largest number of records that a member consumes between two commits.
const groupPoll = 500

// StartGroup starts a group. The caller must stop it.
func (l *Ledger) StartGroup(load GroupLoad) (*Group, error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(load.Brokers...), kgo.MetadataMinAge(50*time.Millisecond), kgo.DialTimeout(2*time.Second))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	g := &Group{load: load, ledger: l, records: newGroupLedger(), cancel: cancel}
	for range load.Members {
		again := make(chan struct{}, 1)
		g.again = append(g.again, again)
		g.done.Go(func() {
			for ctx.Err() == nil {
				if err := g.member(ctx, again); err != nil {
					g.failed(err)
				}
			}
		})
	}
	g.done.Go(func() { defer cl.Close(); g.watch(ctx, kadm.NewClient(cl)) })
	return g, nil
}

// Rejoin lets a member leave and join again as a new one.
func (g *Group) Rejoin(member int) {
	select {
	case g.again[member] <- struct{}{}:
	default:
	}
}

func (g *Group) failed(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.last = err
}

// member runs one member until ctx ends, it is told to leave, or a commit gets no answer.
func (g *Group) member(ctx context.Context, again <-chan struct{}) error {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(kmsg.NewPtrOffsetCommitRequest().Key(), 9) // the last version with topic names instead of ids
	next := map[TP]int64{}                                               // by assigned partition: the lowest offset at which to begin, and then the next offset
	begun := map[TP]bool{}
	cl, err := kgo.NewClient(kgo.SeedBrokers(g.load.Brokers...), kgo.ConsumerGroup(g.load.Name), kgo.ConsumeTopics(g.load.Topics...), kgo.MaxVersions(versions),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.Balancers(kgo.RangeBalancer()),
		kgo.SessionTimeout(6*time.Second), kgo.RebalanceTimeout(10*time.Second), kgo.HeartbeatInterval(300*time.Millisecond),
		kgo.MetadataMinAge(50*time.Millisecond), kgo.FetchMaxWait(500*time.Millisecond), kgo.FetchMaxPartitionBytes(64<<10), kgo.DialTimeout(2*time.Second),
		kgo.ConnIdleTimeout(time.Minute), kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
		// This is never called while records are processed or committed (BlockRebalanceOnPoll), so
		// that next and begun need no lock.
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, tps map[string][]int32) {
			floors := g.records.floors() // before the client fetches the committed offset
			for topic, parts := range tps {
				for _, part := range parts {
					tp := TP{topic, part}
					next[tp], begun[tp] = floors[tp], false
				}
			}
		}))
	if err != nil {
		return err
	}
	g.mu.Lock()
	g.joined++
	g.mu.Unlock()
	defer func() {
		leave, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		cl.AllowRebalance()
		_ = cl.LeaveGroupContext(leave) // without it the session ends after its timeout
		cl.CloseAllowingRebalance()
	}()
	coordinator := int32(-1)
	for {
		poll, cancel := context.WithTimeout(ctx, time.Second)
		fetches := cl.PollRecords(poll, groupPoll)
		cancel()
		select {
		case <-again:
			return nil
		default:
		}
		if ctx.Err() != nil || fetches.IsClientClosed() {
			return nil
		}
		fetches.EachError(func(topic string, part int32, err error) {
			if !errors.Is(err, context.DeadlineExceeded) {
				g.failed(fmt.Errorf("%s-%d: %w", topic, part, err))
			}
		})
		commit := map[TP]int64{}
		n := 0
		fetches.EachRecord(func(r *kgo.Record) {
			tp := TP{r.Topic, r.Partition}
			n++
			g.took(tp, r, next[tp], begun[tp])
			next[tp], begun[tp] = r.Offset+1, true
			commit[tp] = r.Offset + 1
		})
		if len(commit) > 0 {
			if coordinator, err = g.commit(ctx, cl, coordinator, commit); err != nil {
				return err
			}
		}
		cl.AllowRebalance()
		if g.load.Rate > 0 && n > 0 {
			pace(ctx, time.Duration(n)*time.Second/time.Duration(g.load.Rate))
		}
	}
}

func pace(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}

func (g *Group) took(tp TP, r *kgo.Record, due int64, begun bool) {
	id := ID{}
	if g.load.Identify {
		var err error
		if id, err = g.ledger.identify(tp, r.Value); err != nil {
			g.records.violation(tp, "offset %d: %v", r.Offset, err)
			id = neverSent
		}
	}
	g.records.took(tp, r.Offset, id, due, begun)
}

// commit sends a commit once, for the member of the client. It returns an error if there was no
// answer.
func (g *Group) commit(ctx context.Context, cl *kgo.Client, coordinator int32, offsets map[TP]int64) (int32, error) {
	ctx, cancel := context.WithTimeout(ctx, 6*time.Second)
	defer cancel()
	if coordinator < 0 {
		find := kmsg.NewPtrFindCoordinatorRequest()
		find.CoordinatorKey, find.CoordinatorKeys = g.load.Name, []string{g.load.Name}
		res, err := find.RequestWith(ctx, cl)
		if err != nil {
			g.failed(fmt.Errorf("finding the coordinator: %w", err))
			return -1, nil // the next commit includes these offsets
		}
		node, code := res.NodeID, res.ErrorCode
		if len(res.Coordinators) == 1 {
			node, code = res.Coordinators[0].NodeID, res.Coordinators[0].ErrorCode
		}
		if code != 0 {
			g.failed(fmt.Errorf("finding the coordinator: %w", kerr.ErrorForCode(code)))
			return -1, nil
		}
		coordinator = node
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = g.load.Name
	req.MemberID, req.Generation = cl.GroupMetadata()
	topics := map[string]*kmsg.OffsetCommitRequestTopic{}
	for tp, offset := range offsets {
		t := topics[tp.Topic]
		if t == nil {
			added := kmsg.NewOffsetCommitRequestTopic()
			added.Topic, t = tp.Topic, &added
			topics[tp.Topic] = t
		}
		p := kmsg.NewOffsetCommitRequestTopicPartition()
		p.Partition, p.Offset = tp.Partition, offset
		t.Partitions = append(t.Partitions, p)
	}
	for _, t := range topics {
		req.Topics = append(req.Topics, *t)
	}
	got, err := cl.Broker(int(coordinator)).Request(ctx, req)
	if err != nil {
		return -1, fmt.Errorf("a commit without an answer: %w", err)
	}
	kept := 0
	for _, t := range got.(*kmsg.OffsetCommitResponse).Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				g.failed(fmt.Errorf("commit: %w", kerr.ErrorForCode(p.ErrorCode)))
				coordinator = -1
				continue
			}
			tp := TP{t.Topic, p.Partition}
			g.records.committed(tp, offsets[tp])
			kept++
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.kept += kept
	return coordinator, nil
}

// watch fetches the committed offsets again and again.
func (g *Group) watch(ctx context.Context, adm *kadm.Client) {
	for ctx.Err() == nil {
		if err := g.look(ctx, adm); err != nil {
			g.failed(err)
		}
		pace(ctx, 100*time.Millisecond)
	}
}

func (g *Group) look(ctx context.Context, adm *kadm.Client) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	before := g.records.floors()
	told, err := adm.FetchOffsets(ctx, g.load.Name)
	if err != nil {
		return fmt.Errorf("fetching committed offsets: %w", err)
	}
	now := map[TP]int64{}
	for _, parts := range told {
		for part, o := range parts {
			if o.Err != nil {
				return fmt.Errorf("fetching the committed offset of %s-%d: %w", o.Topic, part, o.Err)
			}
			now[TP{o.Topic, part}] = o.At
		}
	}
	g.records.told(before, now)
	return nil
}

// GroupTotals are the totals of a group.
type GroupTotals struct {
	Consumed int // records, each counted once
	Repeated int // records that were consumed again, because they had not been committed
	Commits  int // that were acknowledged, counted for each partition
	Looks    int // fetches of committed offsets
	Joined   int // members, including those that have joined again
}

// Totals returns the totals of the group.
func (g *Group) Totals() GroupTotals {
	t := g.records.totals()
	g.mu.Lock()
	defer g.mu.Unlock()
	t.Commits, t.Joined = g.kept, g.joined
	return t
}

// AwaitEach waits until the group has consumed another record of each partition.
func (g *Group) AwaitEach(ctx context.Context, partitions map[string]int32) error {
	goal := map[TP]int64{}
	before := g.records.counts()
	for topic, n := range partitions {
		for part := range n {
			tp := TP{topic, part}
			goal[tp] = before[tp] + 1
		}
	}
	return g.await(ctx, func() []string {
		now := g.records.counts()
		var still []string
		for tp, n := range goal {
			if now[tp] < n {
				still = append(still, tp.String())
			}
		}
		return still
	})
}

// AwaitConsumed waits until the group has consumed n records, each counted once.
func (g *Group) AwaitConsumed(ctx context.Context, n int) error {
	return g.await(ctx, func() []string {
		if c := g.records.totals().Consumed; c < n {
			return []string{fmt.Sprintf("%d of %d records", c, n)}
		}
		return nil
	})
}

// AwaitAll waits until the group has consumed and committed everything below the given offsets.
func (g *Group) AwaitAll(ctx context.Context, ends map[TP]int64) error {
	return g.await(ctx, func() []string { return append(g.records.missing(ends), g.records.uncommitted(ends)...) })
}

func (g *Group) await(ctx context.Context, missing func() []string) error {
	for {
		changed := g.records.waitFor()
		still := missing()
		if len(still) == 0 {
			return nil
		}
		if err := g.records.err(); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			g.mu.Lock()
			defer g.mu.Unlock()
			return fmt.Errorf("group %s lacks %v (last error: %v): %w", g.load.Name, still, g.last, ctx.Err())
		}
	}
}

// Stop stops the group, fetches the committed offsets once more, and returns the consumed records,
// and all violations.
func (g *Group) Stop(ctx context.Context) (map[TP][]ID, Violations, error) {
	g.cancel()
	g.done.Wait()
	cl, err := kgo.NewClient(kgo.SeedBrokers(g.load.Brokers...))
	if err != nil {
		return nil, nil, err
	}
	defer cl.Close()
	for {
		if err = g.look(ctx, kadm.NewClient(cl)); err == nil || ctx.Err() != nil {
			break
		}
		pace(ctx, 100*time.Millisecond)
	}
	g.records.mu.Lock()
	defer g.records.mu.Unlock()
	return maps.Clone(g.records.seen), g.records.bad, err
}
