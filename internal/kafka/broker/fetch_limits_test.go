package broker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// fillPart writes batches with so many bytes of payload to a partition.
func fillPart(t testing.TB, f *fleet, topic *metadata.Topic, index int32, batches, bytesEach int) {
	t.Helper()
	d := f.part(topic.Name, index)
	leader, _ := f.nodes[1].Leader(d.group)
	p := &fakePart{f.nodes[leader], d}
	for i := range batches {
		b := batch(t, fmt.Sprint(index, "/", i, "/")+string(bytes.Repeat([]byte{'x'}, bytesEach)), 1)
		p.Produce(b, func(r partition.ProduceResult) {
			if r.Err != nil {
				t.Fatal(r.Err)
			}
		})
	}
}

func sizes(r *kmsg.FetchResponse) (out []int) {
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			out = append(out, len(p.RecordBatches))
		}
	}
	return out
}

// Large records are sent from their file, or from the buffer that they were read into. The client gets the bytes of the
// log in every version, and recv checks that the answer has no byte more or less.
func TestFetchedBytesAreTheLogsAtEveryVersionAndSize(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 4)
	fillPart(t, f, topic, 0, 3, 100)
	fillPart(t, f, topic, 1, 2, spliceMin)
	fillPart(t, f, topic, 3, 3, 300<<10)
	fillPart(t, f, topic, 2, 40, 1000)
	f.part("t", 2).inMemory = true
	c := f.nodes[1].dial(t)
	for v := int16(4); v <= 18; v++ {
		for range 2 { // the second fetch uses the buffers of the first
			parts := ask[*kmsg.FetchResponse](c, v, fetchReq(topic, 0, 0, 0, 0, 1)).Topics[0].Partitions
			for i, p := range parts {
				d := f.part("t", int32(i))
				want := []byte{}
				for n, b := range d.batches {
					if i != 3 || n > 0 {
						want = append(want, b...)
					}
				}
				if p.Partition != int32(i) || p.ErrorCode != 0 || !bytes.Equal(p.RecordBatches, want) || p.HighWatermark != d.hw {
					t.Fatalf("v%d partition %d: %d bytes, want %d", v, i, len(p.RecordBatches), len(want))
				}
			}
		}
	}
	poll.Until(t, time.Minute, "all buffers are given back", func() bool { return f.nodes[1].b.fetchHeld.InUse() == 0 })
}

func TestFetchMaxBytes(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 3)
	for i := range int32(3) {
		fillPart(t, f, topic, i, 4, 1000)
	}
	one := len(f.part("t", 0).batches[0])
	c := f.nodes[1].dial(t)
	for name, e := range map[string]struct {
		max, partMax int
		want         []int
	}{
		"0 yields one batch":                        {0, 1 << 20, []int{one, 0, 0}},
		"a partition's 0 too":                       {1 << 20, 0, []int{one, 0, 0}},
		"less than a batch":                         {10, 10, []int{one, 0, 0}},
		"one batch":                                 {one, 1 << 20, []int{one, 0, 0}},
		"only the first may exceed the limit":       {one + one/2, 1 << 20, []int{one, 0, 0}},
		"the first partition takes what there is":   {3*one + one/2, 1 << 20, []int{3 * one, 0, 0}},
		"the rest goes to the next":                 {6 * one, 4 * one, []int{4 * one, 2 * one, 0}},
		"a partition's limit":                       {1 << 20, one + 5, []int{one, one, one}},
		"only the first may exceed a partition's":   {1 << 20, one - 5, []int{one, 0, 0}},
		"everything":                                {1 << 20, 1 << 20, []int{4 * one, 4 * one, 4 * one}},
		"a negative limit is none":                  {-1, -1, []int{one, 0, 0}},
		"nothing exceeds but the first partition's": {2 * one, one / 2, []int{one, 0, 0}},
	} {
		req := fetchReq(topic, 0, 0, 0, 0)
		req.MaxBytes = int32(e.max)
		for i := range req.Topics[0].Partitions {
			req.Topics[0].Partitions[i].PartitionMaxBytes = int32(e.partMax)
		}
		resp := ask[*kmsg.FetchResponse](c, 12, req)
		if got := sizes(resp); !slices.Equal(got, e.want) {
			t.Errorf("%s: %v, want %v", name, got, e.want)
		}
		for _, p := range resp.Topics[0].Partitions { // partitions without records still have a high watermark
			if p.ErrorCode != 0 || p.HighWatermark != 4 {
				t.Errorf("%s: %+v", name, p)
			}
		}
	}
}

// Large requests wait for memory, and are refused if that takes too long. Small ones do not wait.
func TestDecodedRequestsAreBounded(t *testing.T) {
	f := newFleet(t, 1, stoppedClock, func(_ int32, c *Config) { c.DecodedBytes = 1 << 20 })
	b := f.nodes[1].b
	_, begin, _, _ := b.Connect(auth.Connection{Listener: "PLAINTEXT"})
	large := kmsg.NewPtrMetadataRequest()
	large.SetVersion(1)
	for range 4000 {
		large.Topics = append(large.Topics, kmsg.MetadataRequestTopic{Topic: kmsg.StringPtr("t")})
	}
	rest := large.AppendTo([]byte{0xff, 0xff})
	first, _, err := begin(t.Context(), 3, 1, rest)
	if err != nil {
		t.Fatal(err)
	}
	if b.decoded.InUse() < 4000*elementBytes {
		t.Fatalf("%d bytes counted", b.decoded.InUse())
	}
	ctx, cancel := context.WithCancel(t.Context())
	refused, clk := make(chan error, 1), b.env.Clock.(*clock.Sim)
	go func() { _, _, err := begin(ctx, 3, 1, rest); refused <- err }()
	poll.Until(t, time.Minute, "it waits", func() bool {
		return b.decoded.Waiting() == 1 && clk.Pending() > 0
	})
	if at, _ := clk.NextDeadline(); at.Sub(clk.Now()) < 20*time.Second {
		t.Errorf("it is refused after %s, long before its client gives up", at.Sub(clk.Now()))
	}
	if _, _, err := begin(t.Context(), 3, 1, []byte{0xff, 0xff, 0, 0, 0, 0}); err != nil {
		t.Errorf("a small one: %v", err)
	}
	cancel() // ends the wait
	if err := <-refused; !errors.Is(err, request.ErrBusy) {
		t.Errorf("refused with %v", err)
	}
	if _, release, err := first(t.Context()); err != nil {
		t.Error(err)
	} else {
		release()
	}
	if n := b.decoded.InUse(); n != 0 {
		t.Errorf("%d bytes were never given back", n)
	}
}

// The list of aborted transactions is empty for read_committed and null for read_uncommitted.
// Without transactions the last stable offset is the high watermark.
func TestFetchIsolationLevels(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 1)
	fillPart(t, f, topic, 0, 2, 10)
	c := f.nodes[1].dial(t)
	for v := int16(4); v <= 18; v++ {
		for level := int8(0); level <= 1; level++ {
			req := fetchReq(topic, 0, 0)
			req.IsolationLevel = level
			p := firstFetched(t, ask[*kmsg.FetchResponse](c, v, req))
			if p.LastStableOffset != 2 || p.HighWatermark != 2 {
				t.Errorf("v%d: %+v", v, p)
			}
			if null := p.AbortedTransactions == nil; null != (level == 0) || len(p.AbortedTransactions) != 0 {
				t.Errorf("v%d isolation %d: aborted transactions null: %v", v, level, null)
			}
		}
	}
}

// A partition with an error has high watermark, last stable offset and log start -1, and records of
// length 0, not null.
func TestFetchErrorPartitions(t *testing.T) {
	f := newFleet(t, 2)
	topic := f.topic("t", 2, 1)
	f.nodes[1].hosted = func(_ string, p int32) bool { return p == 0 }
	f.lead(f.part("t", 1), -1, 3)
	c := f.nodes[1].dial(t)
	for v := int16(4); v <= 18; v++ {
		for name, e := range map[string]struct {
			topic *metadata.Topic
			index int32
			off   int64
			epoch int32
			code  int16
			since int16
		}{
			"unknown topic":            {&metadata.Topic{Name: "nope", ID: [16]byte{9}}, 0, 0, -1, 3, 4},
			"unknown partition":        {topic, 7, 0, -1, 3, 4},
			"negative partition":       {topic, -1, 0, -1, 3, 4},
			"leaderless is 6, never 5": {topic, 1, 0, -1, 6, 4},
			"beyond the end":           {topic, 0, 1, -1, 1, 4},
			"a former epoch":           {topic, 0, 0, 2, 74, 9},
			"an epoch to come":         {topic, 0, 0, 4, 75, 9},
			"epoch before offset":      {topic, 0, 99, 2, 74, 9},
		} {
			if v < e.since {
				continue
			}
			if e.topic != topic && v >= 13 {
				e.code = 100
			}
			req := fetchReq(e.topic, 0, e.off)
			p := &req.Topics[0].Partitions[0]
			p.Partition, p.CurrentLeaderEpoch = e.index, e.epoch
			got := firstFetched(t, ask[*kmsg.FetchResponse](c, v, req))
			if got.ErrorCode != e.code || got.Partition != e.index || got.HighWatermark != -1 || got.LastStableOffset != -1 ||
				v >= 5 && got.LogStartOffset != -1 || got.RecordBatches == nil || len(got.RecordBatches) != 0 {
				t.Errorf("v%d, %s: %+v, want %d", v, name, got, e.code)
			}
		}
	}
}

// An error is answered at once, even if the client allows a wait.
func TestFetchErrorEndsTheWait(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 2)
	begin := time.Now()
	got := ask[*kmsg.FetchResponse](f.nodes[1].dial(t), 12, fetchReq(topic, 3_600_000, 0, 5))
	if time.Since(begin) > time.Minute || got.Topics[0].Partitions[1].ErrorCode != 1 {
		t.Errorf("after %s: %+v", time.Since(begin), got)
	}
}

func TestFetchDivergingEpochEndsTheWait(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 1)
	f.part("t", 0).diverging = &partition.EpochEnd{Epoch: 2, EndOffset: 7}
	c := f.nodes[1].dial(t)
	for v := int16(12); v <= 18; v++ {
		req := fetchReq(topic, 60_000, 0)
		req.Topics[0].Partitions[0].LastFetchedEpoch = 2
		p := firstFetched(t, ask[*kmsg.FetchResponse](c, v, req))
		if p.ErrorCode != 0 || p.DivergingEpoch.Epoch != 2 || p.DivergingEpoch.EndOffset != 7 || len(p.RecordBatches) != 0 {
			t.Errorf("v%d: %+v", v, p)
		}
	}
}

// From v16 on the errors 6 and 74 name the leader, its epoch and its address (KIP-951).
func TestFetchNamesTheNewLeader(t *testing.T) {
	f := newFleet(t, 2, func(_ int32, c *Config) { c.LeaderChangeAge = time.Nanosecond })
	topic := f.topic("t", 1, 2)
	c := f.nodes[1].dial(t)
	req := fetchReq(topic, 0, 0)
	ask[*kmsg.FetchResponse](c, 12, req) // from now on the leader change gets old
	for v := int16(12); v <= 18; v++ {
		resp := ask[*kmsg.FetchResponse](c, v, fetchReq(topic, 0, 0))
		p := firstFetched(t, resp)
		if p.ErrorCode != 6 {
			t.Fatalf("v%d: %+v", v, p)
		}
		if v < 16 {
			if len(resp.Brokers) != 0 {
				t.Errorf("v%d: %+v", v, resp.Brokers)
			}
			continue
		}
		if p.CurrentLeader.LeaderID != 2 || p.CurrentLeader.LeaderEpoch != 3 || len(resp.Brokers) != 1 ||
			resp.Brokers[0].NodeID != 2 || resp.Brokers[0].Port != f.img.Nodes[2].KafkaPort {
			t.Errorf("v%d: %+v %+v", v, p.CurrentLeader, resp.Brokers)
		}
	}
	// A client with an old epoch that has found the right node is told the new epoch.
	fenced := fetchReq(topic, 0, 0)
	fenced.Topics[0].Partitions[0].CurrentLeaderEpoch = 2
	resp := ask[*kmsg.FetchResponse](f.nodes[2].dial(t), 17, fenced)
	if p := firstFetched(t, resp); p.ErrorCode != 74 || p.CurrentLeader.LeaderID != 2 || p.CurrentLeader.LeaderEpoch != 3 || len(resp.Brokers) != 1 {
		t.Errorf("%+v %+v", p, resp.Brokers)
	}
	// No client is sent to a dead node.
	f.edit(func() { f.dead[2] = true })
	resp = ask[*kmsg.FetchResponse](c, 17, fetchReq(topic, 0, 0))
	if p := firstFetched(t, resp); p.ErrorCode != 6 || p.CurrentLeader.LeaderID != -1 || len(resp.Brokers) != 0 {
		t.Errorf("%+v %+v", p, resp.Brokers)
	}
}

// A follower serves what it knows to be committed (rule 22 of docs/internals/raft.md). Above its
// own high watermark it answers OFFSET_NOT_AVAILABLE, because OFFSET_OUT_OF_RANGE would reset the
// client. Behind one address the leader is asked.
func TestFollowerFetchServesCommittedBytesAndNeverResets(t *testing.T) {
	f := newFleet(t, 2, func(_ int32, c *Config) { c.LeaderChangeAge = time.Hour })
	topic := f.topic("t", 1, 2)
	fillPart(t, f, topic, 0, 5, 10)
	d := f.part("t", 0)
	d.mu.Lock()
	d.followerHW = 3
	d.mu.Unlock()
	for _, listener := range []string{"PLAINTEXT", "one"} {
		c := f.nodes[1].dial(t, listener)
		p := firstFetched(t, ask[*kmsg.FetchResponse](c, 12, fetchReq(topic, 0, 1)))
		if want := bytes.Join(d.batches[1:3], nil); p.ErrorCode != 0 || p.HighWatermark != 5 || !bytes.Equal(p.RecordBatches, want) {
			t.Errorf("%s: %+v", listener, p)
		}
		for _, off := range []int64{4, 5, 99} {
			want := int16(78)
			if listener == "one" {
				want = map[int64]int16{99: 1}[off]
			}
			if p := firstFetched(t, ask[*kmsg.FetchResponse](c, 12, fetchReq(topic, 0, off))); p.ErrorCode != want || want != 0 && p.HighWatermark != -1 {
				t.Errorf("%s, offset %d above the follower's watermark: %+v", listener, off, p)
			}
		}
		// The client's epoch is checked first here too.
		req := fetchReq(topic, 0, 99)
		req.Topics[0].Partitions[0].CurrentLeaderEpoch = 2
		if p := firstFetched(t, ask[*kmsg.FetchResponse](c, 12, req)); p.ErrorCode != 74 {
			t.Errorf("%s, a former epoch: %+v", listener, p)
		}
	}
	// The leader itself knows where the log ends, once a quorum has confirmed that it leads.
	if p := firstFetched(t, ask[*kmsg.FetchResponse](f.nodes[2].dial(t), 12, fetchReq(topic, 0, 99))); p.ErrorCode != 1 {
		t.Errorf("at the leader: %+v", p)
	}
}

// In one-address mode partitions without a replica on this node are fetched from their leaders, in
// every version.
func TestProxyModeFetchReachesOtherNodes(t *testing.T) {
	f := newFleet(t, 3)
	topic := f.topic("t", 3) // led by 1, 2, 3
	f.nodes[1].hosted = func(_ string, p int32) bool { return p == 0 }
	for i := range int32(3) {
		fillPart(t, f, topic, i, 2, 8000)
	}
	c := f.nodes[1].dial(t, "one")
	for v := int16(4); v <= 18; v++ {
		parts := ask[*kmsg.FetchResponse](c, v, fetchReq(topic, 0, 0, 1, 0)).Topics[0].Partitions
		for i, p := range parts {
			d := f.part("t", int32(i))
			want := bytes.Join(d.batches, nil)
			if i == 1 {
				want = d.batches[1]
			}
			if p.ErrorCode != 0 || p.HighWatermark != 2 || !bytes.Equal(p.RecordBatches, want) {
				t.Errorf("v%d partition %d: error %d, %d bytes", v, i, p.ErrorCode, len(p.RecordBatches))
			}
		}
	}
	// An ordinary listener sends the client to the leader.
	if p := ask[*kmsg.FetchResponse](f.nodes[1].dial(t), 12, fetchReq(topic, 0, 0, 0)).Topics[0].Partitions[1]; p.ErrorCode != 6 {
		t.Errorf("%+v", p)
	}
	// The client gets the errors of the leader. If the leader's node is gone, the client is told to
	// try again.
	if p := ask[*kmsg.FetchResponse](c, 12, fetchReq(topic, 60_000, 0, 99)).Topics[0].Partitions[1]; p.ErrorCode != 1 || p.HighWatermark != -1 {
		t.Errorf("%+v", p)
	}
	f.edit(func() { f.dead[3] = true })
	if p := ask[*kmsg.FetchResponse](c, 12, fetchReq(topic, 60_000, 0, 0, 0)).Topics[0].Partitions[2]; p.ErrorCode != 6 || p.RecordBatches == nil {
		t.Errorf("%+v", p)
	}
	poll.Until(t, time.Minute, "all buffers are given back", func() bool { return f.nodes[1].b.fetchHeld.InUse() == 0 })
}

// A long poll for partitions on three nodes ends when any of them has records.
func TestProxyModeLongPollWakesForAnyNode(t *testing.T) {
	for part := range int32(3) {
		f := newFleet(t, 3)
		topic := f.topic("t", 3)
		f.nodes[1].hosted = func(_ string, p int32) bool { return p == 0 }
		c := f.nodes[1].dial(t, "one")
		req := fetchReq(topic, 60_000, 0, 0, 0)
		corr := c.send(12, req)
		parked := func() bool {
			for i := range int32(3) {
				d := f.part("t", i)
				n := d.watchers.Len()
				if n == 0 {
					return false
				}
			}
			return true
		}
		poll.Until(t, time.Minute, "parked on all nodes", parked)
		fillPart(t, f, topic, part, 1, 10)
		got := recv[*kmsg.FetchResponse](c, corr, req).Topics[0].Partitions
		for i, p := range got {
			if p.ErrorCode != 0 || (len(p.RecordBatches) > 0) != (int32(i) == part) {
				t.Errorf("records in %d: partition %d: %+v", part, i, p)
			}
		}
		poll.Until(t, time.Minute, "nothing stays parked", func() bool {
			for i := range int32(3) {
				d := f.part("t", i)
				n := d.watchers.Len()
				if n != 0 {
					return false
				}
			}
			return true
		})
	}
}

// When the server stops, a long poll is answered with what there is.
func TestDrainEndsLongPolls(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 1)
	c := f.nodes[1].dial(t)
	req := fetchReq(topic, 60_000, 0)
	corr := c.send(12, req)
	d := f.part("t", 0)
	poll.Until(t, time.Minute, "parked", func() bool { return d.watchers.Len() == 1 })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := f.nodes[1].srv.Shutdown(ctx); err != nil {
		t.Fatal(err)
	}
	if p := firstFetched(t, recv[*kmsg.FetchResponse](c, corr, req)); p.ErrorCode != 0 {
		t.Errorf("%+v", p)
	}
}

// An isolated leader lacks the records of the new leader. A consumer that has read these records
// must not get OFFSET_OUT_OF_RANGE from the old one.
func TestACutOffLeaderResetsNoConsumer(t *testing.T) {
	f := newFleet(t, 2)
	topic := f.topic("t", 1, 1)
	fillPart(t, f, topic, 0, 5, 10)
	d := f.part("t", 0)
	for _, tc := range []struct {
		unconfirmed error
		want        int16
	}{{nil, 1}, {multiraft.ErrNotLeader, 6}} {
		d.mu.Lock()
		d.unconfirmed = tc.unconfirmed
		d.mu.Unlock()
		if p := firstFetched(t, ask[*kmsg.FetchResponse](f.nodes[1].dial(t), 12, fetchReq(topic, 0, 9))); p.ErrorCode != tc.want {
			t.Errorf("the quorum says %v: error %d, want %d", tc.unconfirmed, p.ErrorCode, tc.want)
		}
	}
}
