package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	nodepkg "github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/service/link"
	"github.com/chronik-go/chronik/internal/sim/checks"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/source"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// linked is the client that runs a cluster link scenario. It operates both the simulated cluster and the scripted source
// cluster.
type linked struct {
	*clients.Client
	w      *engine.Cluster
	source *source.Source
}

// linkLimits are the intervals and timeouts of cluster links. They are at most a fifth of their production values.
var linkLimits = link.Limits{
	Tick: 200 * ms, OffsetsEvery: 500 * ms, TopicsEvery: time.Second, Timeout: 500 * ms,
	PromotionTimeout: 5 * time.Second, Patience: 8 * time.Second,
}

// playLinked runs a script on a cluster that has no other clients.
func playLinked(o Options, script func(*linked), changes ...func(*engine.Config)) (res Result) {
	draw := engine.RandStreams(o.Seed)
	set, l, ended := drawSettings(draw(4)), &linked{}, false
	set.nodes, set.replication, set.tick, set.busy = 3, 3, 50*ms, false
	cfg := set.machines(o)
	cfg.Tune = func(t *nodepkg.Tuning) {
		set.tune(t)
		t.Partitions = func(c *partition.ManagerConfig) {
			configs := c.Configs
			c.Limits, c.Configs = set.limits, func(topic string) partition.TopicConfig {
				tc := configs(topic)
				tc.Segment.SegmentBytes, tc.Compaction.MinDirtyRatio = 8<<10, set.dirtyRatio
				return tc
			}
		}
		t.Coordinator = func(c *group.Config) {
			c.Settings.OffsetsRetention, c.Settings.RetentionInterval = time.Minute, time.Second
			c.RecordRetention = nil // as if offsets.retention.minutes were set
		}
		t.Links = func(c *link.Config) {
			c.Limits, c.Dial = linkLimits, func(_ context.Context, _, addr string) (link.Conn, error) { return l.source.Dial(c.Clock, addr), nil }
		}
	}
	for _, change := range changes {
		change(&cfg)
	}
	w := engine.NewCluster(cfg, unobserved{})
	load := clients.NewLoad(checks.NewModel(w, set.checks()), clients.Workload{Patience: clients.RequestTimeout})
	defer func() {
		if p := recover(); p != nil {
			w.Fail("panic: %v\n%s", p, debug.Stack())
		}
		w.StopAll()
		res = Result{Seed: o.Seed, Hash: w.TraceHash(), Time: w.Clock.Now().Sub(engine.Epoch), Counts: w.Counts, Operations: load.Operations}
		if w.Failed != nil {
			res.Violation = w.Failed.Error()
		}
	}()
	for _, n := range w.Nodes {
		n.Boot(-1, vfs.LoseUnsynced())
	}
	l.w, l.source = w, source.New(w, draw(5))
	l.Client = load.NewClient(func(*clients.Client) { script(l); ended = true })
	if !w.Run(time.Hour, func() bool { return ended }) {
		w.Fail("the script does not end")
	}
	return res
}

// require does nothing if ok is true. Otherwise it fails the run and never returns.
func (l *linked) require(ok bool, format string, args ...any) {
	if !ok {
		l.w.Fail(format, args...)
		l.Sleep(2 * time.Hour)
	}
}

// until repeats try until it returns nil.
func (l *linked) until(try func() error) {
	for end := l.w.Clock.Now().Add(40 * time.Second); ; l.Sleep(50 * ms) {
		err := try()
		if err == nil {
			return
		}
		if l.w.Clock.Now().After(end) {
			l.require(false, "%v; %s", err, l.w.Describe())
		}
	}
}

// askAny sends a request to random nodes until take accepts an answer.
func askAny[R kmsg.Response](l *linked, req kmsg.Request, take func(R) error) {
	l.until(func() error {
		k := l.AnyNode()
		if k == nil {
			return errors.New("a node is down")
		}
		defer k.Close()
		resp, err := k.Ask(req, nil)
		if err != nil {
			return err
		}
		return take(resp.(R))
	})
}

func linksTag(v any) (tags kmsg.Tags) {
	adminapi.Put(&tags, adminapi.LinksTag, v)
	return tags
}

func fromLinksTag[T any](tags *kmsg.Tags) T {
	v, _ := adminapi.Get[T](tags, adminapi.LinksTag)
	return v
}

// execute repeats a command until it is executed or, if a refusal is given, refused with that text.
func (l *linked) execute(o adminapi.LinkCommand, refusal string) (r adminapi.LinkResult) {
	o.Name, o.Execute = "old", o.Verb != "verify"
	o.Settings.WiderAccess = o.Verb == "create" // The simulated cluster enforces no ACLs.
	askAny(l, &kmsg.IncrementalAlterConfigsRequest{Version: 1, UnknownTags: linksTag(o)}, func(resp *kmsg.IncrementalAlterConfigsResponse) error {
		if r = fromLinksTag[adminapi.LinkResult](&resp.UnknownTags); (r.Error == "") != (refusal == "") || !strings.Contains(r.Error, refusal) {
			return fmt.Errorf("%s is answered with %q, and not with %q", o.Verb, r.Error, refusal)
		}
		return nil
	})
	return r
}

func (l *linked) create() {
	l.execute(adminapi.LinkCommand{Verb: "create", Settings: metadata.LinkSettings{Topics: ".*", Groups: ".*", ACLs: true}}, "")
}

// awaitStatus waits until the link's status contains text.
func (l *linked) awaitStatus(text string) {
	askAny(l, &kmsg.DescribeClusterRequest{UnknownTags: linksTag(adminapi.LinkQuery{})}, func(resp *kmsg.DescribeClusterResponse) error {
		if st := fmt.Sprintf("%+v", fromLinksTag[[]adminapi.LinkStatus](&resp.UnknownTags)); !strings.Contains(st, text) {
			return fmt.Errorf("the status lacks %q: %s", text, st)
		}
		return nil
	})
}

// topic waits until the latest metadata has the named topic, and returns the topic.
func (l *linked) topic(name string) (t *metadata.Topic) {
	l.until(func() error {
		if t = cmp.Or(l.w.LatestImage(), metadata.Empty()).Topics.At(name); t == nil {
			return fmt.Errorf("there is no topic %s", name)
		}
		return nil
	})
	return t
}

// promote promotes a mirror topic, and retries if the cluster abandons the promotion.
func (l *linked) promote(name string, force bool, skip int64) (m *metadata.Mirror) {
	l.until(func() error {
		if m = l.topic(name).Mirror; m.Stage == metadata.Promoted {
			return nil
		} else if m.Stage == metadata.Copying {
			l.execute(adminapi.LinkCommand{Verb: "promote", Topics: []string{name}, Force: force, Skip: skip}, "")
		}
		return fmt.Errorf("%s is not promoted: %+v", name, m)
	})
	return m
}

// replicas waits until the given number of replicas of a partition have reached an offset, and returns them.
func (l *linked) replicas(n int, name string, index int32, end int64) (all []*partition.Partition) {
	l.until(func() error {
		all = nil
		for _, node := range l.w.Nodes {
			if node.Up() && node.Process.Registered {
				if p, ok := node.Process.Core.Partitions().Lookup(name, index); ok && p.HighWatermark() >= end && p.Status().Leader != 0 {
					all = append(all, p)
				}
			}
		}
		if len(all) < n {
			return fmt.Errorf("%s-%d does not reach offset %d", name, index, end)
		}
		return nil
	})
	return all
}

// produce sends a batch with sequence number 0 and the producer id of the source's idempotent producer. It retries until
// the response has the error code want, and returns the batch's offset.
func (l *linked) produce(name string, index int32, want int16) (offset int64) {
	b := record.NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.BaseSequence = source.Idempotent, 0, 0
	batch, _ := b.Add(l.w.Clock.Now().UnixMilli(), []byte("new"), []byte("new")).Build()
	req := &kmsg.ProduceRequest{
		Version: 9, Acks: -1, TimeoutMillis: 1000,
		Topics: []kmsg.ProduceRequestTopic{
			{Topic: name, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: index, Records: batch}}},
		},
	}
	askAny(l, req, func(resp *kmsg.ProduceResponse) error {
		p := resp.Topics[0].Partitions[0]
		if offset = p.BaseOffset; p.ErrorCode != want {
			return fmt.Errorf("a write to %s-%d gets the code %d, and not %d", name, index, p.ErrorCode, want)
		}
		return nil
	})
	return offset
}

// commit commits an offset of a topic's first partition in the cluster.
func (l *linked) commit(id, name string, offset int64) {
	find := &kmsg.FindCoordinatorRequest{CoordinatorKey: id} // This creates __consumer_offsets.
	askAny(l, find, func(resp *kmsg.FindCoordinatorResponse) error { return kerr.ErrorForCode(resp.ErrorCode) })
	req := &kmsg.OffsetCommitRequest{
		Version: 8, Group: id, Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}},
		},
	}
	askAny(l, req, func(resp *kmsg.OffsetCommitResponse) error {
		return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	})
}

func (l *linked) committed(id, name string, index int32) (o kmsg.OffsetFetchResponseTopicPartition) {
	req := &kmsg.OffsetFetchRequest{Version: 7, Group: id, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: name, Partitions: []int32{index}}}}
	askAny(l, req, func(resp *kmsg.OffsetFetchResponse) error {
		if resp.ErrorCode == 0 {
			o = resp.Topics[0].Partitions[0]
		}
		return kerr.ErrorForCode(cmp.Or(resp.ErrorCode, o.ErrorCode))
	})
	return o
}

// readMirror returns the records below end as a consumer gets them, with read_committed isolation if committed is true.
// It leaves Record.In, the record's transaction, unset.
func (l *linked) readMirror(p *partition.Partition, end int64, committed bool) map[int64]source.Record {
	got := map[int64]source.Record{}
	for at := p.LogStart(); at < end; {
		res, err := p.Fetch(partition.FetchRequest{
			Offset: at, MaxBytes: l.Rand.IntN(8 << 10), CurrentLeaderEpoch: -1, LastFetchedEpoch: -1,
			Committed: committed, Follower: true,
		})
		l.require(err == nil && len(res.Records) > 0, "%s-%d has nothing at offset %d: %v", p.Topic(), p.Index(), at, err)
		from, aborting := at, map[int64]bool{}
		slices.SortFunc(res.Aborted, func(a, b segment.AbortedTxn) int { return cmp.Compare(a.First, b.First) })
		err = record.Each(res.Records, func(h record.Header, b []byte) error {
			for at = h.LastOffset() + 1; len(res.Aborted) > 0 && res.Aborted[0].First < at; res.Aborted = res.Aborted[1:] {
				aborting[res.Aborted[0].ProducerID] = true
			}
			l.require(h.LeaderEpoch <= p.LeaderEpoch() && (!h.IsFiller() || !res.More), "a consumer gets the batch %+v", h)
			if h.IsControl() {
				delete(aborting, h.ProducerID)
			}
			return record.Records(b, 1<<20, func(r record.Record) error {
				if offset := h.BaseOffset + int64(r.OffsetDelta); !h.IsControl() && !aborting[h.ProducerID] && offset >= from && offset < end {
					got[offset] = source.Record{Offset: offset, Time: r.Timestamp, Key: string(r.Key), Value: string(r.Value)}
				}
				return nil
			})
		})
		l.require(err == nil, "reading %s-%d: %v", p.Topic(), p.Index(), err)
	}
	return got
}

// compare checks that a replica has the source's records below an offset, and no others, in both
// isolation levels.
func (l *linked) compare(p *partition.Partition, from *source.Partition, end int64) {
	l.require(p.LogStart() <= from.Start, "%s-%d begins at %d, and its source at %d", p.Topic(), p.Index(), p.LogStart(), from.Start)
	latest, compacted := from.Latest(math.MaxInt64), p.Tier().Config().Compaction.Enabled
	for _, committed := range []bool{false, true} {
		got := l.readMirror(p, end, committed)
		for _, want := range from.History {
			if committed && !want.CommittedBelow(end) {
				continue
			}
			r, ok := got[want.Offset]
			r.In = want.In
			mayLack := want.Offset < from.Start || want.Offset >= end || compacted && (latest[want.Key] != want.Offset || !want.CommittedBelow(end))
			l.require(r == want || !ok && mayLack, "%s-%d has %+v in place of %+v (committed: %v)", p.Topic(), p.Index(), r, want, committed)
			delete(got, want.Offset)
			if ok {
				l.w.Counts["mirrored records compared"]++
			}
		}
		l.require(len(got) == 0, "%s-%d has records that its source does not show (committed: %v): %v",
			p.Topic(), p.Index(), committed, slices.Sorted(maps.Keys(got)))
	}
}
