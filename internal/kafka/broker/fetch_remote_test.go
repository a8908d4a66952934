package broker

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// behind is the cluster as a node sees it whose metadata is out of date.
type behind struct {
	request.Cluster
	img *metadata.Image
}

func (b behind) Image() *metadata.Image { return b.img }

// In one-address mode a node fetches from others by topic id, and gets UNKNOWN_TOPIC_ID for a
// deleted topic. Clients before version 13 do not know this error, and some of them pass it on to
// the application. So they must get UNKNOWN_TOPIC_OR_PARTITION.
func TestProxyModeNamesADeletedTopicAsTheClientDoes(t *testing.T) {
	f := newFleet(t, 2)
	topic := f.topic("t", 1, 2)
	f.nodes[1].b.env.Cluster = behind{f.nodes[1], f.nodes[1].Image()} // It has yet to hear of the deletion.
	f.editImage(func(img *metadata.Image) { metadatatest.Delete(img, topic.Name) })
	for version, want := range map[int16]int16{12: 3, 13: 100} {
		if p := firstFetched(t, ask[*kmsg.FetchResponse](f.nodes[1].dial(t, "one"), version, fetchReq(topic, 0, 0))); p.ErrorCode != want {
			t.Errorf("v%d: error %d, want %d", version, p.ErrorCode, want)
		}
	}
}

// remoteRecords returns a node, and a topic whose 3 MB are on another node.
func remoteRecords(t *testing.T) (*fleetNode, *metadata.Topic) {
	f := newFleet(t, 2, stoppedClock)
	topic := f.topic("t", 3, 2)
	for i := range int32(3) {
		fillPart(t, f, topic, i, 10, 100_000)
	}
	f.nodes[1].hosted = func(string, int32) bool { return false }
	return f.nodes[1], topic
}

func TestAForwardedFetchKeepsToTheQuota(t *testing.T) {
	n, topic := remoteRecords(t)
	n.f.editImage(func(img *metadata.Image) {
		all := quota.Entity{Client: quota.Default}
		img.Quotas = img.Quotas.With(quota.Change{Entity: all, Kind: quota.FetchRate, Value: 1000})
	})
	c, other, req := n.dial(t, "one"), n.dial(t, "one"), fetchReq(topic, 0, 0)
	if got := sizes(ask[*kmsg.FetchResponse](c, 12, req)); got[0] == 0 {
		t.Fatal("no records within the quota")
	}
	p := firstFetched(t, ask[*kmsg.FetchResponse](other, 12, req))
	if p.ErrorCode != 0 || len(p.RecordBatches) > 0 {
		t.Errorf("above the quota: error %d, %d bytes", p.ErrorCode, len(p.RecordBatches))
	}
}

// A response may be larger than a message between nodes. A consumer that is far behind would get an
// error for the same request again and again.
func TestAForwardedFetchFitsIntoAMessageBetweenNodes(t *testing.T) {
	long.Test(t)
	f := newFleet(t, 2, stoppedClock)
	topic := f.topic("t", 1, 2)
	fillPart(t, f, topic, 0, 68, 1_000_000)
	f.nodes[1].hosted = func(string, int32) bool { return false }
	req := fetchReq(topic, 0, 0)
	req.MaxBytes, req.Topics[0].Partitions[0].PartitionMaxBytes = 100<<20, 100<<20
	p := firstFetched(t, ask[*kmsg.FetchResponse](f.nodes[1].dial(t, "one"), 12, req))
	if p.ErrorCode != 0 || len(p.RecordBatches) == 0 {
		t.Errorf("error %d, %d bytes", p.ErrorCode, len(p.RecordBatches))
	}
}

// Only the first batch of an answer may exceed its partition's limit. A session moves a busy
// partition behind one with such a batch. The node that reads them must get them in that order,
// even if an earlier partition has the same topic as the busy one.
func TestAForwardedFetchKeepsTheOrderOfItsPartitions(t *testing.T) {
	f := newFleet(t, 2, stoppedClock)
	a, b := f.topic("a", 2, 2), f.topic("b", 1, 2)
	fillPart(t, f, b, 0, 1, 2<<20)
	f.nodes[1].hosted = func(string, int32) bool { return false }
	c, req := f.nodes[1].dial(t, "one"), fetchReq(a, 0, 0, 0)
	req.Topics = append(req.Topics, fetchReq(b, 0, 0).Topics...)
	req.SessionEpoch = epochNewSession
	for offset := range int64(5) {
		fillPart(t, f, a, 1, 1, 100)
		resp := ask[*kmsg.FetchResponse](c, 13, req)
		if p := fetchedParts(resp)[request.PartKey{ID: b.ID, Index: 0}]; p != nil && len(p.RecordBatches) > 0 {
			return
		}
		req = fetchReq(a, 0, 0, offset+1)
		req.Topics[0].Partitions = req.Topics[0].Partitions[1:]
		req.SessionID, req.SessionEpoch = resp.SessionID, int32(offset+1)
	}
	t.Error("the large batch is never fetched while another partition has records")
}

// narrow is a link that carries so many bytes a second.
type narrow struct {
	Forwarder
	clock *clock.Sim
	rate  *atomic.Int64
}

func (l narrow) Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error) {
	answer, err := l.Forwarder.Call(ctx, node, method, body)
	takes := time.Duration(int64(len(answer)) * int64(time.Second) / l.rate.Load())
	deadline, _ := ctx.Deadline()
	left := deadline.Sub(l.clock.Now())
	if l.clock.Advance(min(takes, left)); takes >= left {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return answer, err
}

// A client repeats a fetch that has failed. If the answer of another node is too large to arrive in
// time, a consumer with a backlog must still advance.
func TestAForwardedFetchAdvancesOverASlowLink(t *testing.T) {
	n, topic := remoteRecords(t)
	link := narrow{n.b.env.Forwarder, n.b.env.Clock.(*clock.Sim), new(atomic.Int64)}
	n.b.env.Forwarder = link
	c := n.dial(t, "one")
	fetch := func() (bytes int) {
		for _, size := range sizes(ask[*kmsg.FetchResponse](c, 12, fetchReq(topic, 0, 0, 0, 0))) {
			bytes += size
		}
		return bytes
	}
	link.rate.Store(100_000)
	for range 3 {
		fetch()
	}
	for range 10 {
		if fetch() == 0 {
			t.Fatal("a fetch has no records, although the link carries a batch each second")
		}
	}
	link.rate.Store(100_000_000)
	for range 6 {
		fetch()
	}
	if got := fetch(); got < 3_000_000 {
		t.Errorf("%d bytes after the link has recovered", got)
	}
	link.rate.Store(100_000)
	fetch()
	link.rate.Store(100_000_000)
	link.clock.Advance(fetchSizeLife)
	if got := fetch(); got < 3_000_000 {
		t.Errorf("%d bytes long after the link has recovered", got)
	}
}

// A node sends its first batch whatever the limit, so a lower limit does not help if that batch
// alone takes too long. Here it takes 17 s, as the largest batch does at 1 MB/s.
func TestALargeBatchIsFetchedOverASlowLink(t *testing.T) {
	f := newFleet(t, 2, stoppedClock)
	topic, n := f.topic("t", 1, 2), f.nodes[1]
	fillPart(t, f, topic, 0, 1, 1_000_000)
	n.hosted = func(string, int32) bool { return false }
	link := narrow{n.b.env.Forwarder, n.b.env.Clock.(*clock.Sim), new(atomic.Int64)}
	n.b.env.Forwarder = link
	c := n.dial(t, "one")
	fetch := func() (bytes int, took time.Duration) {
		began := link.clock.Now()
		bytes = sizes(ask[*kmsg.FetchResponse](c, 12, fetchReq(topic, 0, 0)))[0]
		return bytes, link.clock.Now().Sub(began)
	}
	link.rate.Store(1_000_000 / 17)
	for range 3 {
		fetch()
	}
	for range 2 {
		if bytes, _ := fetch(); bytes == 0 {
			t.Fatal("the batch is not fetched")
		}
	}
	// A node that never answers must not make every fetch too slow for a client with a short
	// timeout, which needs its other partitions.
	link.rate.Store(1)
	for range 3 {
		_, first := fetch()
		if _, second := fetch(); min(first, second) > request.RemoteGrace {
			t.Fatalf("two fetches in a row took %v and %v", first, second)
		}
	}
}

// A session mixes the partitions of its topics. The request to the leader must stay within the
// limit of array elements, which the same partitions keep if they are grouped by topic.
func TestAForwardedFetchOfManyMixedPartitions(t *testing.T) {
	long.Test(t)
	f := newFleet(t, 2, stoppedClock)
	var topics []*metadata.Topic
	for i := range 14 {
		topics = append(topics, f.topic(fmt.Sprint("t", i), 9000, 2))
	}
	f.nodes[1].hosted = func(string, int32) bool { return false }
	c := f.nodes[1].dial(t, "one")
	var resp kmsg.FetchResponse
	for half := range int32(2) {
		req := fetchReq(topics[0], 0)
		req.Topics, req.SessionID, req.SessionEpoch = nil, resp.SessionID, half
		for index := range int32(4500) {
			for _, topic := range topics {
				one := fetchReq(topic, 0, 0).Topics[0]
				one.Partitions[0].Partition = 4500*half + index
				req.Topics = append(req.Topics, one)
			}
		}
		resp = *ask[*kmsg.FetchResponse](c, 12, req)
		if p := firstFetched(t, &resp); p.ErrorCode != 0 {
			t.Fatalf("request %d: error %d", half+1, p.ErrorCode)
		}
	}
}

// A large batch gets its turn in a fetch of very many partitions too, although the topic of a busy
// partition has idle ones before it.
func TestEachOfManyForwardedPartitionsGetsItsTurn(t *testing.T) {
	long.Test(t)
	f := newFleet(t, 2, stoppedClock)
	var topics []*metadata.Topic
	for i := range 14 {
		topics = append(topics, f.topic(fmt.Sprint("t", i), 9000, 2))
	}
	busy, large := topics[0], topics[3]
	fillPart(t, f, large, 0, 1, 2<<20)
	fillPart(t, f, busy, 0, 1, 100) // Its offset stays 0, so it has records for each fetch.
	f.nodes[1].hosted = func(string, int32) bool { return false }
	c := f.nodes[1].dial(t, "one")
	one := func(topic *metadata.Topic, index int32) kmsg.FetchRequestTopic {
		rt := fetchReq(topic, 0, 0).Topics[0]
		rt.Partitions[0].Partition = index
		return rt
	}
	fetch := func(session, epoch int32, named ...kmsg.FetchRequestTopic) (id int32, got bool) {
		req := fetchReq(busy, 0)
		req.Topics, req.SessionID, req.SessionEpoch = named, session, epoch
		resp := ask[*kmsg.FetchResponse](c, 13, req)
		p := fetchedParts(resp)[request.PartKey{ID: large.ID}]
		return resp.SessionID, p != nil && len(p.RecordBatches) > 0
	}
	var grouped, mixed []kmsg.FetchRequestTopic // the idle partitions
	for _, topic := range topics {
		rt := fetchReq(topic, 0, make([]int64, 9000)...).Topics[0]
		rt.Partitions = rt.Partitions[1:]
		grouped = append(grouped, rt)
	}
	for index := int32(1); index < 9000; index++ {
		for _, topic := range topics {
			mixed = append(mixed, one(topic, index))
		}
	}

	if _, got := fetch(0, epochNoSession, append(grouped, one(large, 0), one(busy, 0))...); !got {
		t.Error("without a session: a later partition is read before the large batch")
	}

	session, _ := fetch(0, epochNewSession, mixed[:len(mixed)/2]...)
	_, got := fetch(session, 1, append(mixed[len(mixed)/2:], one(large, 0), one(busy, 0))...)
	for epoch := int32(2); epoch < 6 && !got; epoch++ {
		_, got = fetch(session, epoch)
	}
	if !got {
		t.Error("in a mixed session: the large batch is not fetched while a partition has records")
	}
}
