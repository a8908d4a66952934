package clients

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/sim/checks"
)

// admin is a client that creates the permanent topics, which exist for the whole run.
type admin struct{ *Client }

// transientTopics is the number of names of the transient topics. It is small, so that names
// are used again.
const transientTopics = 3

// StartClients starts the clients of the Workload.
func (w *Load) StartClients() {
	a := &admin{}
	a.Client = w.NewClient(func(*Client) { a.run() })
	n := 0
	for i, parts := range w.Workload.Topics {
		for k := range parts {
			part := w.Model.AddPartition(i, int32(k), w.Workload.Compacted[i])
			for range w.Workload.Consumers {
				w.newConsumer(part)
			}
			if part.Compacted != nil {
				w.newAuditor(part)
			}
			if w.Workload.Deletes && w.Workload.Compacted[i] != "compact" { // Such topics reject DeleteRecords.
				d := &recordDeleter{part: part}
				d.Client = w.NewClient(func(*Client) { d.run() })
			}
			n++
		}
	}
	for i := range max(w.Workload.Producers, n) {
		part := w.Model.Partitions[i%n]
		w.newProducer(part, i < n || part.Compacted != nil || w.Rand.Float64() < w.Workload.Idempotent, -1)
	}
	for _, part := range w.Model.Partitions {
		if w.Workload.Busy && part.Compacted == nil {
			w.newFlooder(part)
		}
	}
	w.newGroups()
	if w.Workload.Admin {
		for range 2 {
			b := &topicAdmin{}
			b.Client = w.NewClient(func(*Client) { b.run() })
		}
	}
	w.newPoller()
	if w.Workload.Closed > 0 {
		w.Access = checks.NewAccess(w.Model, w.Workload.Closed)
		w.newGuard()
	}
	w.newTransactions()
}

func (a *admin) run() {
	for i, parts := range a.w.Workload.Topics {
		for !a.w.Created[i] {
			code, err := a.CreateWith(checks.TopicName(i), int32(parts), a.w.Workload.Replication, a.w.topicConfigs(i))
			if err == nil && (code == nil || code == kerr.TopicAlreadyExists) {
				a.w.Created[i] = true
				a.w.Log("topic %s is made", checks.TopicName(i))
				break
			}
			a.Sleep(a.Between(5*ms, 100*ms))
		}
	}
}

// create asks any node to create a topic, on the given nodes if there are any. After an error, or
// the code for a timeout, the outcome is unknown.
func (c *Client) create(name string, partitions int32, replication int16, on ...int32) (*kerr.Error, error) {
	return c.CreateWith(name, partitions, replication, nil, on...)
}

// CreateWith is create for a topic with configurations: each name is followed by its value.
func (c *Client) CreateWith(name string, partitions int32, replication int16, configs []string, on ...int32) (*kerr.Error, error) {
	k := c.AnyNode()
	if k == nil {
		return nil, errRefused
	}
	defer k.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	req.SetVersion(7)
	req.TimeoutMillis = int32(RequestTimeout / time.Millisecond)
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, partitions, replication
	configs = slices.Concat(configs, c.w.Workload.Tiered[name])
	for i := 0; i < len(configs); i += 2 {
		tc := kmsg.NewCreateTopicsRequestTopicConfig()
		tc.Name, tc.Value = configs[i], &configs[i+1]
		t.Configs = append(t.Configs, tc)
	}
	if len(on) > 0 {
		t.NumPartitions, t.ReplicationFactor = -1, -1
		for i := range partitions {
			a := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
			a.Partition, a.Replicas = i, on
			t.ReplicaAssignment = append(t.ReplicaAssignment, a)
		}
	}
	req.Topics = append(req.Topics, t)
	resp, err := k.Ask(req, nil)
	if err != nil {
		return nil, err
	}
	code := typed(resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode)
	c.w.Counts["create topic: "+text(code)]++
	return code, nil
}

func typed(code int16) *kerr.Error { return kerr.TypedErrorForCode(code) }

func text(e *kerr.Error) string {
	if e == nil {
		return "done"
	}
	return e.Message
}

func (c *Client) remove(name string) (*kerr.Error, error) {
	k := c.AnyNode()
	if k == nil {
		return nil, errRefused
	}
	defer k.Close()
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.SetVersion(6)
	req.TimeoutMillis = int32(RequestTimeout / time.Millisecond)
	t := kmsg.NewDeleteTopicsRequestTopic()
	t.Topic = &name
	req.Topics = append(req.Topics, t)
	resp, err := k.Ask(req, nil)
	if err != nil {
		return nil, err
	}
	code := typed(resp.(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode)
	c.w.Counts["delete topic: "+text(code)]++
	return code, nil
}

// configure sets retention.ms of a topic. Nothing in a simulation depends on it.
func (c *Client) configure(name string, value int) (*kerr.Error, error) {
	return c.SetConfig(name, "retention.ms", strconv.Itoa(value))
}

// SetConfig asks any node to set one config of a topic. After an error, or the code for a timeout, the outcome is unknown.
func (c *Client) SetConfig(name, config, value string) (*kerr.Error, error) {
	k := c.AnyNode()
	if k == nil {
		return nil, errRefused
	}
	defer k.Close()
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.SetVersion(1)
	r := kmsg.NewIncrementalAlterConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeTopic, name
	rc := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
	rc.Name = config
	rc.Value = &value
	r.Configs = append(r.Configs, rc)
	req.Resources = append(req.Resources, r)
	resp, err := k.Ask(req, nil)
	if err != nil {
		return nil, err
	}
	code := typed(resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode)
	c.w.Counts["alter config: "+text(code)]++
	return code, nil
}

// topicAdmin creates, deletes and configures the transient topics. Several do so at the same
// time.
type topicAdmin struct{ *Client }

func (b *topicAdmin) run() {
	w := b.w
	for {
		b.Sleep(b.Between(50*ms, 800*ms))
		if w.Ending {
			return
		}
		name := fmt.Sprintf(checks.TransientPrefix+"%d", b.Rand.IntN(transientTopics))
		var op *checks.TopicOp
		var code *kerr.Error
		var err error
		h := &w.History
		switch b.Rand.IntN(5) {
		case 0, 1:
			op = h.Begin(name, checks.OpCreate, 0)
			code, err = b.create(name, int32(1+b.Rand.IntN(2)), min(w.Workload.Replication, 3))
		case 2, 3:
			op = h.Begin(name, checks.OpDelete, 0)
			code, err = b.remove(name)
		default:
			op = h.Begin(name, checks.OpConfigure, 1_000_000+b.Rand.IntN(1_000_000))
			code, err = b.configure(name, op.Value)
		}
		h.End(w.Model, op, code, err, err != errRefused)
	}
}

// recordDeleter sometimes deletes the oldest records of a partition.
type recordDeleter struct {
	*Client
	part *checks.Partition
}

func (d *recordDeleter) run() {
	w := d.w
	for {
		d.Sleep(d.Between(200*ms, 2*time.Second))
		if w.Healed {
			return
		}
		if w.Created[d.part.TopicIndex] && d.part.AckedEnd > 0 {
			d.delete(d.Rand.Int64N(d.part.AckedEnd) + 1)
		}
	}
}

func (d *recordDeleter) delete(to int64) {
	w := d.w
	k := d.Client.Dial(max(d.findLeader(d.part), 1))
	if k == nil {
		return
	}
	defer k.Close()
	req := kmsg.NewPtrDeleteRecordsRequest()
	req.SetVersion(2)
	req.TimeoutMillis = int32(RequestTimeout / time.Millisecond)
	t := kmsg.NewDeleteRecordsRequestTopic()
	t.Topic = d.part.Topic
	p := kmsg.NewDeleteRecordsRequestTopicPartition()
	p.Partition, p.Offset = d.part.Index, to
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	d.part.RequestedStart = max(d.part.RequestedStart, to)
	w.Log("%s: delete records below %d", d.part, to)
	resp, err := k.Ask(req, nil)
	if err != nil {
		return
	}
	r := resp.(*kmsg.DeleteRecordsResponse).Topics[0].Partitions[0]
	w.Counts["delete records: "+text(typed(r.ErrorCode))]++
	if r.ErrorCode != 0 {
		return
	}
	w.Counts["log start moved"]++
	if r.LowWatermark < to {
		w.Fail("%s: records below %d deleted, and the log starts at %d", d.part, to, r.LowWatermark)
	}
}

// topicConfigs returns the configurations of a permanent topic.
func (w *Load) topicConfigs(i int) []string {
	policy := w.Workload.Compacted[i]
	if policy == "" {
		return nil
	}
	number := func(d time.Duration) string { return fmt.Sprint(d.Milliseconds()) }
	out := []string{"cleanup.policy", policy, "min.compaction.lag.ms", number(w.Model.Rules.MinLag)}
	if w.Workload.MaxLag > 0 {
		out = append(out, "max.compaction.lag.ms", number(w.Workload.MaxLag+w.Model.Rules.MinLag))
	}
	return out
}
