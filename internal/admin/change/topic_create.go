package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// NewTopic is a topic that is to be created. A count of 0 stands for the cluster's default.
type NewTopic struct {
	Name                 string
	Partitions, Replicas int
	Configs              []Edit
}

// ParseNewTopic parses the counts of a topic. An empty text and -1 stand for the cluster's default.
func ParseNewTopic(name, partitions, replicas string, configs []Edit) (NewTopic, error) {
	count := func(text, of string, bits int) (int, error) {
		if text = strings.TrimSpace(text); text == "" || text == "-1" {
			return 0, nil
		}
		return parseCount(text, of, bits)
	}

	t := NewTopic{Name: name, Configs: configs}
	var errs [2]error
	t.Partitions, errs[0] = count(partitions, "partitions", 32)
	t.Replicas, errs[1] = count(replicas, "replicas", 16)
	return t, errors.Join(errs[:]...)
}

// CreateTopics creates topics in one request.
type CreateTopics struct {
	Topics []NewTopic
	// MayExist skips the topics that exist, instead of refusing them.
	MayExist bool
}

// Throttled says that a quota has refused a whole request, which can be repeated after a pause.
type Throttled struct{ Pause time.Duration }

func (t Throttled) Error() string {
	return fmt.Sprintf("a quota limits how fast this client creates partitions: try again in %v", t.Pause)
}

// Unwrap returns the error code of the response.
func (Throttled) Unwrap() error { return kerr.ThrottlingQuotaExceeded }

// Plan implements Change.
func (n CreateTopics) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	for _, t := range n.Topics {
		noteEdits(c, config.Topics, t.Configs)
	}

	p := &Plan{}
	valid := CreateTopics{MayExist: n.MayExist}
	err := n.send(ctx, c, true, &p.Report, p.refuse, func(t NewTopic, _ kmsg.CreateTopicsResponseTopic) {
		valid.Topics = append(valid.Topics, t)
		p.say("That creates the topic %s.", t.Name)
	})
	if err != nil || len(valid.Topics) == 0 {
		return p, err
	}

	p.execute = func(ctx context.Context) (done Report, refused error) {
		refuse := func(err error) { refused = errors.Join(refused, err) }
		err := valid.send(ctx, c, false, &done, refuse, func(t NewTopic, r kmsg.CreateTopicsResponseTopic) {
			done.say("%s created: %s", t.Name, t.counts(ctx, c, r))
		})
		return done, errors.Join(refused, err)
	}
	return p, nil
}

// send calls accept or refuse for each topic.
func (n CreateTopics) send(
	ctx context.Context, c *client.Cluster, dry bool, report *Report,
	refuse func(error), accept func(NewTopic, kmsg.CreateTopicsResponseTopic),
) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.ValidateOnly = dry
	req.TimeoutMillis = int32(min(c.Timeout.Milliseconds(), math.MaxInt32))
	topics := map[string]NewTopic{}
	for _, t := range n.Topics {
		req.Topics = append(req.Topics, t.request())
		topics[t.Name] = t
	}

	resp, err := req.RequestWith(ctx, c.Client)
	if err != nil {
		return err
	}
	report.Pause = time.Duration(resp.ThrottleMillis) * time.Millisecond

	for _, r := range resp.Topics {
		err := client.ResponseError(r.ErrorCode, r.ErrorMessage)
		switch {
		case err == nil:
			c.Note(config.ReplicationCaveat(r.Topic, max(int(r.ReplicationFactor), topics[r.Topic].Replicas)))
			accept(topics[r.Topic], r)
		case errors.Is(err, kerr.ThrottlingQuotaExceeded) && report.Pause > 0:
			return Throttled{report.Pause} // A node checks the quota once for the whole request.
		case errors.Is(err, kerr.TopicAlreadyExists) && n.MayExist:
			c.Note(r.Topic + " exists, and stays as it is")
		case errors.Is(err, kerr.InvalidReplicationFactor):
			refuse(Refusal{r.Topic, fmt.Errorf("%w: start enough nodes, or choose a replication factor that fits the cluster", err)})
		default:
			refuse(Refusal{r.Topic, client.Needing(err, client.OnTopic(auth.Create, r.Topic))})
		}
	}
	return nil
}

func (t NewTopic) request() kmsg.CreateTopicsRequestTopic {
	req := kmsg.CreateTopicsRequestTopic{
		Topic: t.Name, NumPartitions: int32(cmp.Or(t.Partitions, -1)), ReplicationFactor: int16(cmp.Or(t.Replicas, -1)),
	}
	for _, e := range t.Configs {
		req.Configs = append(req.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: e.Name, Value: &e.Value})
	}
	return req
}

// counts words the partitions and replicas of a new topic. The response has them only for a user who may describe the
// topic's configs (KIP-525), and the metadata only for one who may describe the topic.
func (t NewTopic) counts(ctx context.Context, c *client.Cluster, r kmsg.CreateTopicsResponseTopic) string {
	if r.NumPartitions > 0 {
		t.Partitions = int(r.NumPartitions)
		t.Replicas = int(r.ReplicationFactor)
	} else if t.Partitions == 0 || t.Replicas == 0 {
		described, _ := c.Topic(ctx, t.Name) // The counts stay unknown then.
		t.Partitions = cmp.Or(described.Partitions, t.Partitions)
		t.Replicas = cmp.Or(described.Replication, t.Replicas)
	}

	partitions := "the default number of partitions"
	if t.Partitions > 0 {
		partitions = fmt.Sprintf("%d partitions", t.Partitions)
	}

	replication := "the default replication factor"
	if t.Replicas > 0 {
		replication = fmt.Sprintf("replication factor %d", t.Replicas)
	}
	return partitions + ", " + replication
}
