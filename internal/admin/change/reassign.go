package change

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Assignment names the nodes that should hold a partition's replicas, with the preferred leader first.
type Assignment struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Replicas  []int32 `json:"replicas"`
}

// Check rejects an empty list of replicas, and a node that is named twice.
func (a Assignment) Check() error {
	name := client.PartitionName(a.Topic, a.Partition)
	if len(a.Replicas) == 0 { // The cluster would treat that as a cancellation.
		return fmt.Errorf("%s has no replicas in this plan; to stop a move, use: chronik reassign cancel", name)
	}

	for i, node := range a.Replicas {
		if slices.Contains(a.Replicas[:i], node) {
			return fmt.Errorf("%s has node %d twice among its replicas", name, node)
		}
	}
	return nil
}

// Reassign moves the replicas of partitions. The cluster decides on each partition by itself, and has no dry run. So the
// plan makes the cluster's checks, and starts nothing if one of them fails.
type Reassign struct {
	Partitions []Assignment
	// Rate throttles these reassignments, in bytes per second. It is 0 for no throttle.
	Rate int64
}

// Set returns the partitions.
func (r Reassign) Set() (set kadm.TopicsSet) {
	for _, a := range r.Partitions {
		set.Add(a.Topic, a.Partition)
	}
	return set
}

// Plan implements Change.
func (r Reassign) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	return r.plan(ctx, c, overview(ctx, c))
}

// plan is Plan with the result of overview.
func (r Reassign) plan(ctx context.Context, c *client.Cluster, o *diagnose.Overview) (*Plan, error) {
	topics, err := freshTopics(ctx, c, r.Set().Topics())
	if err != nil {
		return nil, err
	}

	p := &Plan{Basis: r.Partitions}
	moves := r.describe(p, topics, o)

	mistakes := errors.Join(c.Require(ctx, alterCluster), r.mistakes(topics, o), r.violations(ctx, c))
	if mistakes == nil && r.Rate > 0 {
		mistakes = throttleListed(ctx, c, moves, r.Rate, true)
	}
	if mistakes != nil {
		p.refuse(fmt.Errorf("nothing was started: %w", mistakes))
		return p, nil
	}

	p.execute = func(ctx context.Context) (Report, error) { return r.start(ctx, c, moves) }
	return p, nil
}

// describe fills in the plan's report and warnings. It returns the reassignments as the cluster will list them.
func (r Reassign) describe(p *Plan, topics kadm.TopicDetails, o *diagnose.Overview) (moves []client.Move) {
	p.Data = r.Partitions
	p.Head = []string{"Topic", "Partition#", "From", "To"}

	var bytes int64
	for _, a := range r.Partitions {
		from := topics[a.Topic].Partitions[a.Partition].Replicas
		adding := slices.DeleteFunc(slices.Clone(a.Replicas), func(id int32) bool { return slices.Contains(from, id) })
		moves = append(moves, client.Move{Topic: a.Topic, Partition: a.Partition, Replicas: slices.Concat(from, adding), Adding: adding})
		p.row(a.Topic, a.Partition, client.List(from), client.List(a.Replicas))
		if o != nil {
			bytes += int64(len(adding)) * o.Bytes(a.Topic, a.Partition)
		}
	}

	size := "an unknown amount"
	if o != nil {
		size = client.Size(bytes)
	}
	p.say("The reassignment of %s copies %s.", counted(len(moves), "partition"), size)

	if i := slices.IndexFunc(r.Partitions, func(a Assignment) bool { return len(a.Replicas) == 2 }); i >= 0 {
		p.Warnings = append(p.Warnings, config.ReplicationCaveat(r.Partitions[i].Topic, 2))
	}
	return moves
}

// mistakes returns an error for each unknown partition, and for each node that can't take its new replica. It skips what
// the user may not describe. o may be nil.
func (r Reassign) mistakes(topics kadm.TopicDetails, o *diagnose.Overview) error {
	var mistakes []error
	for _, a := range r.Partitions {
		name := client.PartitionName(a.Topic, a.Partition)
		topic, described := topics[a.Topic]
		now, exists := topic.Partitions[a.Partition]
		if errors.Is(topic.Err, kerr.UnknownTopicOrPartition) || described && topic.Err == nil && !exists {
			mistakes = append(mistakes, fmt.Errorf("%s: %w", name, kerr.UnknownTopicOrPartition))
			continue
		}

		for _, id := range a.Replicas {
			switch {
			case o == nil || slices.Contains(now.Replicas, id):
			case o.Lacks(id):
				mistakes = append(mistakes, fmt.Errorf("%s: the cluster has no node %d (chronik cluster status)", name, id))
			case !exists: // The topic is hidden, so the node may have its replica already.
			case o.Draining(id):
				mistakes = append(mistakes, fmt.Errorf("%s: node %d is being drained, and gets no new replicas", name, id))
			case o.Node(id) != nil && !o.Node(id).Up:
				mistakes = append(mistakes, fmt.Errorf("%s: node %d is to get a replica and can't be reached", name, id))
			}
		}
	}
	return errors.Join(mistakes...)
}

// violations returns the first violation of a topic policy. The cluster checks the policies that the user can't read.
func (r Reassign) violations(ctx context.Context, c *client.Cluster) error {
	ctx, cancel := measuring(ctx, c)
	defer cancel()

	policies, err := c.StoredPolicies(ctx, "")
	if err != nil || policies.Len() == 0 {
		return nil
	}
	targets, _ := c.Targets(ctx, r.Set())

	for _, a := range r.Partitions {
		before := targets[record.TopicPartition{Topic: a.Topic, Partition: a.Partition}]
		if violation := policies.CheckReassignment(a.Topic, len(before), len(a.Replicas)); violation != nil {
			return client.Refusal(kerr.PolicyViolation, violation.Error())
		}
	}
	return nil
}

func (r Reassign) start(ctx context.Context, c *client.Cluster, moves []client.Move) (done Report, _ error) {
	if r.Rate > 0 {
		if err := throttleListed(ctx, c, moves, r.Rate, false); err != nil {
			return done, err
		}
		done.say("throttled to %s on each node; remove the throttle with: chronik reassign throttle none", client.Rate(r.Rate))
	}

	var req kadm.AlterPartitionAssignmentsReq
	for _, a := range r.Partitions {
		req.Assign(a.Topic, a.Partition, a.Replicas)
	}
	started, err := sendReassignments(ctx, c, req)
	if started > 0 {
		done.say("started to move %d partitions", started)
	}
	return done, err
}

// sendReassignments starts or cancels reassignments, and returns how many the cluster has accepted.
func sendReassignments(ctx context.Context, c *client.Cluster, req kadm.AlterPartitionAssignmentsReq) (accepted int, err error) {
	results, err := c.Admin.AlterPartitionAssignments(ctx, req)
	for _, r := range results.Sorted() {
		switch {
		case r.Err == nil:
			accepted++
		case !errors.Is(r.Err, kerr.NoReassignmentInProgress):
			err = errors.Join(err, fmt.Errorf("%s-%d: %w", r.Topic, r.Partition, client.Refusal(r.Err, r.ErrMessage)))
		}
	}
	return accepted, err
}

// freshTopics describes the replicas of topics. It bypasses the client's cache, which may lack partitions that were just
// added.
func freshTopics(ctx context.Context, c *client.Cluster, names []string) (kadm.TopicDetails, error) {
	req := kmsg.NewPtrMetadataRequest()
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, c.Client)
	if err != nil {
		return nil, err
	}

	topics := kadm.TopicDetails{}
	for _, t := range resp.Topics {
		if t.Topic == nil {
			continue
		}
		name := *t.Topic
		topics[name] = kadm.TopicDetail{Topic: name, Err: kerr.ErrorForCode(t.ErrorCode), Partitions: kadm.PartitionDetails{}}
		for _, p := range t.Partitions {
			topics[name].Partitions[p.Partition] = kadm.PartitionDetail{Topic: name, Partition: p.Partition, Replicas: p.Replicas}
		}
	}
	return topics, nil
}

// alterCluster is what reassignments and removals need. Their requests have no dry run.
var alterCluster = client.OnCluster(auth.Alter)
