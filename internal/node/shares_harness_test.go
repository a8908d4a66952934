package node

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// jobs is a cluster with the topic "jobs", for the share group "g".
type jobs struct {
	t     *testing.T
	nodes []*testNode
	c     *kgo.Client
}

func quickShares(c *config.Node) {
	c.Kafka = map[string]string{
		"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1", "group.share.heartbeat.interval.ms": "200",
		"group.share.min.record.lock.duration.ms": "1000", "group.share.record.lock.duration.ms": "600000",
	}
}

func startJobs(t *testing.T, nodes []*testNode, partitions int32) *jobs {
	startAll(nodes)
	t.Cleanup(func() { stopAll(nodes) })
	j := &jobs{t, nodes, client(t, nodes)}
	createTopics(t, j.c, partitions, int16(min(len(nodes), 3)), "jobs")
	j.configure(config.ShareOffsetReset, "earliest")
	return j
}

func (j *jobs) configure(name, value string) {
	change := controller.ConfigChange{Resource: controller.Resource{Type: controller.ResourceGroup, Name: "g"},
		Ops: []config.Op{{Kind: config.OpSet, Name: name, Value: &value}}}
	poll.NoError(j.t, bound, func() error {
		err := j.nodes[0].core.Load().controller.AlterConfigs(testContext(j.t), []controller.ConfigChange{change}, false)[0].Err
		for _, n := range j.nodes {
			_, late := n.core.Load().controller.Read(testContext(j.t))
			err = cmp.Or(err, late)
		}
		return err
	})
}

func (j *jobs) send(n int) {
	for i := range n {
		produce(j.t, j.c, "jobs", 0, "job "+strconv.Itoa(i))
	}
}

// answerOf makes a request.
func answerOf[R any](j *jobs, req interface {
	RequestWith(context.Context, kmsg.Requestor) (R, error)
}) (resp R) {
	j.t.Helper()
	poll.NoError(j.t, bound, func() (err error) {
		resp, err = req.RequestWith(testContext(j.t), j.c)
		return err
	})
	return resp
}

func (j *jobs) want(what string, got, want any) {
	j.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		j.t.Fatalf("%s: %v, want %v", what, got, want)
	}
}

func (j *jobs) await(what string, want any, get func() any) {
	j.t.Helper()
	poll.NoError(j.t, bound, func() error {
		if got := get(); fmt.Sprint(got) != fmt.Sprint(want) {
			return fmt.Errorf("%s: %v, want %v", what, got, want)
		}
		return nil
	})
}

func shareJoin(epoch int32) *kmsg.ShareGroupHeartbeatRequest {
	return &kmsg.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: "first", MemberEpoch: epoch, SubscribedTopicNames: []string{"jobs"}}
}

// subscribe joins the group, and waits for an assignment.
func (j *jobs) subscribe() {
	j.await("assigned", true, func() any {
		a := answerOf(j, shareJoin(0)).Assignment
		return a != nil && len(a.TopicPartitions) > 0
	})
}

// progress returns "start+lag" of each partition.
func (j *jobs) progress() any {
	var all []string
	for _, t := range answerOf(j,
		&kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "g"}}}).Groups[0].Topics {
		for _, p := range t.Partitions {
			all = append(all, fmt.Sprint(p.StartOffset, "+", p.Lag))
		}
	}
	return all
}

// worker makes the requests of a share session for partition 0, one by one.
type worker struct {
	*jobs
	conn  net.Conn
	topic [16]byte
	id    string
	epoch int32
	wait  int32 // ms
	least int32 // bytes
}

func (j *jobs) worker(n *testNode, id string) *worker {
	conn, err := net.Dial("tcp", n.KafkaAddr())
	j.want("connecting", err, nil)
	j.t.Cleanup(func() { conn.Close() })
	return &worker{jobs: j, conn: conn, id: id, topic: n.image().Topics.At("jobs").ID}
}

func (w *worker) write(req kmsg.Request) {
	req.SetVersion(req.MaxVersion())
	_, err := w.conn.Write(new(kmsg.RequestFormatter).AppendRequest(nil, req, 0))
	w.want("writing", cmp.Or(err, w.conn.SetDeadline(time.Now().Add(bound))), nil)
}

func (w *worker) read(into kmsg.Response) {
	var size int32
	w.want("reading", binary.Read(w.conn, binary.BigEndian, &size), nil)
	b := make([]byte, size)
	_, err := io.ReadFull(w.conn, b)
	into.SetVersion(into.MaxVersion())
	w.want("decoding", cmp.Or(err, into.ReadFrom(b[5:])), nil)
}

func (w *worker) beginFetch(most int32) { w.beginFetchOf(1<<20, most) }

func (w *worker) beginFetchOf(bytes, most int32) {
	w.write(&kmsg.ShareFetchRequest{GroupID: new("g"), MemberID: &w.id, ShareSessionEpoch: w.epoch, MaxBytes: bytes, MaxRecords: most, MaxWaitMillis: w.wait,
		MinBytes: w.least, ShareAcquireMode: 1,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: w.topic, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}}})
	w.epoch++
}

// fetched returns an error code, or "first-last#count" for the records that were locked.
func (w *worker) fetched() any {
	var resp kmsg.ShareFetchResponse
	if w.read(&resp); resp.ErrorCode != 0 {
		return resp.ErrorCode
	}
	p := resp.Topics[0].Partitions[0]
	if p.ErrorCode != 0 {
		return p.ErrorCode
	}
	var all []string
	for _, r := range p.AcquiredRecords {
		all = append(all, fmt.Sprintf("%d-%d#%d", r.FirstOffset, r.LastOffset, r.DeliveryCount))
	}
	return all
}

func (w *worker) fetch(most int32) any {
	w.beginFetch(most)
	return w.fetched()
}

func (w *worker) ack(first, last int64, types ...int8) int16 {
	batches := []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}}
	w.write(&kmsg.ShareAcknowledgeRequest{GroupID: new("g"), MemberID: &w.id, ShareSessionEpoch: w.epoch, IsRenewAck: slices.Contains(types, share.Renew),
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: w.topic,
			Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: batches}}}}})
	w.epoch++
	var resp kmsg.ShareAcknowledgeResponse
	if w.read(&resp); resp.ErrorCode != 0 {
		return resp.ErrorCode
	}
	return resp.Topics[0].Partitions[0].ErrorCode
}
