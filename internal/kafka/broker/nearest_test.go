package broker

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// newRackFleet returns three nodes in the racks r1 to r3, and a topic of three partitions that node
// 1 leads.
func newRackFleet(t *testing.T, edit ...func(int32, *Config)) (*fleet, *metadata.Topic, *clock.Sim) {
	clk := clock.NewSim(time.Unix(1_700_000_000, 0))
	f := newFleet(t, 3, slices.Insert(edit, 0, func(_ int32, c *Config) { c.Clock, c.RackAware = clk, true })...)
	f.edit(func() {
		for id, n := range f.img.Nodes {
			n.Rack = "r" + string('0'+rune(id))
		}
	})
	topic := f.topic("t", 3, 1)
	for i := range int32(3) {
		fillPart(t, f, topic, i, 2, 100)
	}
	return f, topic, clk
}

func rackReq(topic *metadata.Topic, rack string, offsets ...int64) *kmsg.FetchRequest {
	req := fetchReq(topic, 60_000, offsets...)
	req.Rack = rack
	return req
}

// preferred returns for each partition the replica that the answer names, -1 if it has records, and
// another number if it has neither.
func preferred(r *kmsg.FetchResponse) (out []int32) {
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			switch {
			case p.ErrorCode != 0 || p.HighWatermark != 2 || (p.PreferredReadReplica >= 0) == (len(p.RecordBatches) > 0):
				out = append(out, -100-int32(p.ErrorCode))
			default:
				out = append(out, p.PreferredReadReplica)
			}
		}
	}
	return out
}

func TestConsumersAreSentToAReplicaInTheirRack(t *testing.T) {
	f, topic, _ := newRackFleet(t)
	c := f.nodes[1].dial(t)
	for v := int16(4); v <= 18; v++ {
		for rack, want := range map[string]int32{"r1": -1, "r2": 2, "r3": 3, "elsewhere": -1, "": -1} {
			if v < 11 {
				want = -1
			}
			if got := preferred(ask[*kmsg.FetchResponse](c, v, rackReq(topic, rack, 0, 1, 0))); !slices.Equal(got, []int32{want, want, want}) {
				t.Errorf("v%d, rack %q: %v, want %d", v, rack, got, want)
			}
		}
	}
	// The replica serves consumers of its rack for as long as they come, and sends others to the
	// leader.
	f.nodes[2].b.env.LeaderChanges.Old(f.part("t", 0).group, 3)
	f.nodes[2].b.env.LeaderChanges.Age = -1
	d := f.nodes[2].dial(t)
	if got := preferred(ask[*kmsg.FetchResponse](d, 12, rackReq(topic, "r2", 0))); !slices.Equal(got, []int32{-1}) {
		t.Errorf("at the replica: %v", got)
	}
	if p := firstFetched(t, ask[*kmsg.FetchResponse](d, 12, rackReq(topic, "r3", 0))); p.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("at a replica of another rack: %+v", p)
	}
	// The same holds in a session.
	req := rackReq(topic, "r3", 0)
	req.SessionEpoch = 0
	first := ask[*kmsg.FetchResponse](c, 12, req)
	again := rackReq(topic, "r3")
	again.Topics, again.SessionID, again.SessionEpoch = nil, first.SessionID, 1
	if got := preferred(ask[*kmsg.FetchResponse](c, 12, again)); !slices.Equal(got, []int32{3}) {
		t.Errorf("in a session: %v", got)
	}
}

// The leader serves a consumer itself if no replica in the consumer's rack can.
func TestConsumersStayWithTheLeader(t *testing.T) {
	for name, prepare := range map[string]func(f *fleet, topic *metadata.Topic){
		"the selector is not set": func(*fleet, *metadata.Topic) {},
		"the node is down":        func(f *fleet, _ *metadata.Topic) { f.edit(func() { f.dead[2] = true }) },
		"the node has no replica": func(f *fleet, _ *metadata.Topic) { f.nodes[2].hosted = func(string, int32) bool { return false } },
		"the replica is leaving": func(f *fleet, topic *metadata.Topic) {
			f.edit(func() {
				p := topic.Partitions[0]
				p.Change = &metadata.Change{Target: []uint64{p.Replicas[0].ID, p.Replicas[2].ID}}
			})
		},
		// The replica would send the consumer back, until the leader's next look for lag.
		"the replica is reported as lagging": func(f *fleet, _ *metadata.Topic) { f.edit(func() { f.lagging = 2 }) },
		"the node can't confirm permissions": func(f *fleet, topic *metadata.Topic) {
			f.set(config.SuperUsers, string(auth.Anonymous))
			f.set(config.AuthorizerMode, config.AuthorizerEnforce)
			c := f.nodes[2].dial(t)
			c.send(12, rackReq(topic, "r2", 0))
			c.closed()
		},
		"the node refuses the question": func(f *fleet, _ *metadata.Topic) { f.edit(func() { f.unasked = 2 }) },
	} {
		f, topic, _ := newRackFleet(t, func(id int32, c *Config) {
			switch {
			case name == "the selector is not set" && id == 1:
				c.RackAware = false
			case name == "the node can't confirm permissions" && id == 2:
				c.Confirm = func(context.Context) error { return context.DeadlineExceeded }
			}
		})
		prepare(f, topic)
		if got := preferred(ask[*kmsg.FetchResponse](f.nodes[1].dial(t), 12, rackReq(topic, "r2", 0))); !slices.Equal(got, []int32{-1}) {
			t.Errorf("%s: %v", name, got)
		}
	}
	// A replica that is behind has a moment to catch up. If it does not, it is not asked again for
	// a while.
	f, topic, clk := newRackFleet(t)
	d := f.part("t", 0)
	behind := func(hw int64) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.followerHW = hw
		d.watchers.Notify(partition.UrgentChange)
	}
	for i, e := range []struct {
		during func()
		want   int32
	}{{func() { behind(2) }, 2}, {func() { clk.Advance(catchUpTimeout) }, -1}, {nil, -1}} {
		behind(1)
		c, req := f.nodes[1].dial(t), rackReq(topic, "r2", 0)
		corr := c.send(12, req)
		if e.during != nil {
			poll.Until(t, time.Minute, "the replica is waited for", func() bool { return f.polls("t", 0) > 0 })
			e.during()
		}
		if got := preferred(recv[*kmsg.FetchResponse](c, corr, req)); !slices.Equal(got, []int32{e.want}) {
			t.Fatalf("%d: a replica that is behind: %v, want %d", i, got, e.want)
		}
	}
	f, topic, _ = newRackFleet(t)
	if got := preferred(ask[*kmsg.FetchResponse](f.nodes[1].dial(t, "one"), 12, rackReq(topic, "r2", 0))); !slices.Equal(got, []int32{-1}) {
		t.Errorf("behind one address: %v", got)
	}
	// The leader answers requests that have an error.
	if p := firstFetched(t, ask[*kmsg.FetchResponse](f.nodes[1].dial(t), 12, rackReq(topic, "r2", 99))); p.ErrorCode != 1 {
		t.Errorf("%+v", p)
	}
	stale := rackReq(topic, "r2", 0)
	stale.Topics[0].Partitions[0].CurrentLeaderEpoch = 2
	if p := firstFetched(t, ask[*kmsg.FetchResponse](f.nodes[1].dial(t), 12, stale)); p.ErrorCode != 74 || p.PreferredReadReplica != -1 {
		t.Errorf("%+v", p)
	}
}

// A consumer reads from the replica in its rack, whose node then falls behind. The consumer goes
// back to the leader, instead of waiting until the replica has caught up.
func TestAConsumerLeavesAReplicaThatLags(t *testing.T) {
	f, topic, _ := newRackFleet(t)
	n := f.nodes[2]
	n.b.env.LeaderChanges.Old(f.part("t", 0).group, 3)
	n.b.env.LeaderChanges.Age = -1
	for lagging, want := range map[int32]int16{3: 0, 2: kerr.NotLeaderForPartition.Code} {
		f.edit(func() { f.lagging = lagging })
		if p := firstFetched(t, ask[*kmsg.FetchResponse](n.dial(t), 12, rackReq(topic, "r2", 0))); p.ErrorCode != want {
			t.Errorf("node %d lags: error %d, want %d", lagging, p.ErrorCode, want)
		}
	}
}

// A node that refuses a consumer of its rack names the leader as the replica to read from, if the
// consumer knows the leader's epoch. Other consumers must ask for metadata.
func TestARefusedConsumerIsSentToTheLeader(t *testing.T) {
	for name, prepare := range map[string]func(f *fleet){
		"the replica lags":       func(f *fleet) { f.edit(func() { f.lagging = 2 }) },
		"the replica is damaged": func(f *fleet) { f.part("t", 0).unreadable = partition.ErrDamaged },
		"the replica is deleted": func(f *fleet) { f.nodes[2].hosted = func(string, int32) bool { return false } },
	} {
		f, topic, _ := newRackFleet(t)
		n := f.nodes[2]
		n.b.env.LeaderChanges.Old(f.part("t", 0).group, 3)
		n.b.env.LeaderChanges.Age = -1
		prepare(f)
		for _, e := range []struct {
			rack        string
			epoch, want int32
		}{{"r2", 3, 1}, {"r2", -1, -1}, {"r2", 2, -1}, {"r3", 3, -1}} {
			req := rackReq(topic, e.rack, 0)
			req.Topics[0].Partitions[0].CurrentLeaderEpoch = e.epoch
			if p := firstFetched(t, ask[*kmsg.FetchResponse](n.dial(t), 12, req)); p.ErrorCode == 0 || p.PreferredReadReplica != e.want {
				t.Errorf("%s, %+v: error %d, sent to %d", name, e, p.ErrorCode, p.PreferredReadReplica)
			}
		}
	}
}

// A node that has just stopped leading still knows itself as the leader. Clients do not pause
// before they go to a replica that an answer names.
func TestANodeSendsNoConsumerToItself(t *testing.T) {
	f, topic, _ := newRackFleet(t)
	n := f.nodes[2]
	n.b.env.Cluster = misled{n, f.part("t", 0).group, 2, 3}
	req := rackReq(topic, "r2", 0)
	req.Topics[0].Partitions[0].CurrentLeaderEpoch = 3
	if p := firstFetched(t, ask[*kmsg.FetchResponse](n.dial(t), 12, req)); p.ErrorCode == 0 || p.PreferredReadReplica != -1 {
		t.Errorf("error %d, sent to %d", p.ErrorCode, p.PreferredReadReplica)
	}
}

// A closing replica gets no more records. So no request may wait for it to catch up.
func TestNoConsumerWaitsForAClosingReplica(t *testing.T) {
	f, topic, _ := newRackFleet(t) // its time stands still
	f.nodes[2].b.env.Partitions = closingPartitions{}
	if got := preferred(ask[*kmsg.FetchResponse](f.nodes[1].dial(t), 12, rackReq(topic, "r2", 0))); !slices.Equal(got, []int32{-1}) {
		t.Errorf("%v", got)
	}
}

// closingPartitions has partitions that are closing.
type closingPartitions struct{}

func (closingPartitions) Replica(uint64) (request.Partition, bool) { return closingPartition{}, true }

type closingPartition struct{ request.Partition }

func (closingPartition) Watchers() *partition.Watchers { return new(partition.Watchers) }
func (closingPartition) HighWatermark() int64          { return 1 }
func (closingPartition) LogStart() int64               { return 0 }
func (closingPartition) Fetch(partition.FetchRequest) (partition.FetchResult, error) {
	return partition.FetchResult{}, multiraft.ErrStopped
}

// A replica that has left its Raft group gets no more records, and no leader reports it as lagging.
// It stays open until the metadata have ended the move and a leader has confirmed that.
func TestAConsumerLeavesAReplicaThatMovesAway(t *testing.T) {
	for _, ended := range []bool{false, true} {
		f, topic, _ := newRackFleet(t)
		n, d := f.nodes[2], f.part("t", 0)
		n.b.env.LeaderChanges.Old(d.group, 3)
		n.b.env.LeaderChanges.Age = -1
		d.mu.Lock()
		d.followerHW = 0
		d.mu.Unlock()
		moved, p := *topic, *topic.Partitions[0]
		moved.Partitions = []*metadata.Partition{&p}
		if ended {
			p.Replicas = p.Replicas[:1]
		} else {
			p.Change = &metadata.Change{Target: []uint64{p.Replicas[0].ID}}
		}
		f.editImage(func(img *metadata.Image) { metadatatest.Put(img, &moved) })
		got := firstFetched(t, ask[*kmsg.FetchResponse](n.dial(t, "one"), 12, fetchReq(topic, 0, 0)))
		if len(got.RecordBatches) == 0 {
			t.Errorf("move ended %v, one address: no records, end %d", ended, got.HighWatermark)
		}
		req := rackReq(topic, "r2", 0)
		req.MaxWaitMillis = 0
		got = firstFetched(t, ask[*kmsg.FetchResponse](n.dial(t), 12, req))
		if got.ErrorCode != kerr.NotLeaderForPartition.Code {
			t.Errorf("move ended %v, in the rack: error %d", ended, got.ErrorCode)
		}
	}
}
