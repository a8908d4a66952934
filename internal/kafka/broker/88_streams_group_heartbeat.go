package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/group/streams"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// StreamsGroupHeartbeat (key 88), 0–1. KIP-1071.
//
// v0 a thread of Kafka Streams joins with its topology, leaves, and learns its tasks
// v1 it learns the acceptable lag, and so can warm tasks up
//
// The coordinator's node creates missing internal topics with the member's permissions.
func init() {
	serve(api{
		key: 88, min: 0, max: 1, handle: handleStreamsGroupHeartbeat,
		access:    []need{{auth.Read, auth.Group}, {auth.Describe, auth.Topic}},
		audit:     audit.Logs(audit.TopicsCreated),
		forwarded: true,
	})
}

func handleStreamsGroupHeartbeat(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	did := &effects{}
	resp, err := b.streamsHeartbeat(ctx, rc, r.(*kmsg.StreamsGroupHeartbeatRequest), did)
	if err != nil {
		resp = kmsg.NewPtrStreamsGroupHeartbeatResponse()
		resp.Status = []streams.Status{}
		resp.ErrorCode, resp.ErrorMessage = b.groupRefusal(rc, err)
	}
	return b.env.ReserveBuilt(ctx, rc, did.attach(rc, resp), builtBytes(resp))
}

// builtBytes estimates the memory of an answer with many kinds of lists, decoded and encoded.
func builtBytes(resp kmsg.Response) int { return 4 * len(resp.AppendTo(nil)) }

func (b *Broker) streamsHeartbeat(
	ctx context.Context, rc *request.Context, req *kmsg.StreamsGroupHeartbeatRequest, did *effects,
) (*kmsg.StreamsGroupHeartbeatResponse, error) {
	if req.Topology != nil && b.guard.Sees(rc.Subject, auth.Read, auth.Group, req.Group) { // routeMember logs the decision.
		if err := b.checkStreamsTopics(rc, streams.TopicsOf(req.Topology)); err != nil {
			return nil, err
		}
	}
	proxied, forwarded, err := b.router.routeMember(ctx, rc, req.Group, b.env.RequestTimeout, did.asking(req))
	if err != nil {
		return nil, err
	}
	if forwarded {
		if b.cfg.Audit.Own() { // The coordinator's server log has a line already.
			b.changesOf(rc).topics(audit.TopicsCreated, did.facts.Created)
		}
		return withoutEffects[*kmsg.StreamsGroupHeartbeatResponse](proxied), nil
	}

	hb := streams.Heartbeat{StreamsGroupHeartbeatRequest: req, ClientID: rc.Client(), ClientHost: rc.Host()}
	send := func(done func(streams.Answer, error)) { b.coordinators.groups.StreamsHeartbeat(hb, done) }
	if rc.Abandoned() { // The client may have sent later heartbeats on another connection.
		return nil, group.ErrNotAvailable
	}
	a, err := request.Wait(b.env, ctx, b.env.RequestTimeout, send)
	if errors.Is(err, streams.ErrUnconfirmed) {
		reading, cancel := clock.WithTimeout(ctx, b.env.Clock, request.PresentWait)
		defer cancel()
		if _, err := b.env.Controller.Read(reading); err != nil || rc.Abandoned() {
			return nil, group.ErrNotAvailable
		}
		hb.Confirmed = true
		a, err = request.Wait(b.env, ctx, b.env.RequestTimeout, send)
	}
	if err == nil && len(a.Create) > 0 {
		if err := b.createStreamsTopics(ctx, rc, a.Create, did); err != nil {
			b.env.WarnRateLimited("the internal topics of a streams group were not created", "group", request.ShortName(req.Group), "error", err)
			i := slices.IndexFunc(a.Status, func(s streams.Status) bool { return s.StatusCode == streams.StatusMissingInternal })
			a.Status[i].StatusDetail += fmt.Sprintf("; %.500s", err)
		} else {
			a.HeartbeatIntervalMillis = min(a.HeartbeatIntervalMillis, afterCreationMillis)
		}
	}
	if err == nil && len(a.Measure) > 0 {
		b.coordinators.groups.StreamsMeasured(req.Group, req.MemberID, b.changelogEnds(ctx, a.Measure))
	}
	return &a.StreamsGroupHeartbeatResponse, err
}

// afterCreationMillis is the heartbeat interval of a member whose topics have just been created.
const afterCreationMillis = 100

// checkStreamsTopics checks the names of a topology's topics, and that the client may know of them.
func (b *Broker) checkStreamsTopics(rc *request.Context, topics []string) error {
	for _, name := range topics {
		if metadata.IsInternal(name) || name == metadata.MetadataTopic || controller.CheckTopicName(name) != nil {
			return fmt.Errorf("%w: the topic name %q is reserved or not valid", streams.ErrInvalidTopology, request.ShortName(name))
		}
	}
	return b.authorizer.mayDescribeAll(rc, topics)
}

// createStreamsTopics creates internal topics, if the client may create them all.
func (b *Broker) createStreamsTopics(ctx context.Context, rc *request.Context, topics []kmsg.TopicInfo, did *effects) (err error) {
	if rc.FromPeer && rc.Who != nil {
		rc.Policy = b.guard.Policy() // The client's node could not know which topics to check.
	} else if rc.FromPeer && b.guard.HidesTopics() {
		return errors.New("the client's node does not enforce ACLs yet")
	}
	var ask []controller.NewTopic
	for _, t := range topics {
		if !b.authorizer.mayCreate(rc, t.Topic) {
			return request.Coded(kerr.TopicAuthorizationFailed, "Unauthorized to CREATE on topics "+t.Topic+".")
		}
		nt := controller.NewTopic{Name: t.Topic, Partitions: t.NumPartitions, ReplicationFactor: cmp.Or(t.ReplicationFactor, -1), Configs: map[string]string{}}
		for _, c := range t.Configs {
			nt.Configs[c.Key] = c.Value
		}
		ask = append(ask, nt)
	}
	budget := b.guard.Budget(rc.Who, rc.ClientID, quota.MutationRate)
	if budget.Wait() > 0 {
		return errMutations
	}
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.cfg.AutoCreateWait)
	defer cancel()
	var made []string
	var index uint64
	for _, r := range b.env.Controller.CreateTopics(ctx, ask, false) {
		if r.Err == nil {
			// The heartbeats are not throttled, or the member would lose its session.
			budget.Spend(float64(r.Partitions))
			made, index = append(made, r.Name), max(index, r.Index)
		} else if !errors.Is(r.Err, controller.ErrTopicExists) {
			err = cmp.Or(err, r.Err)
		}
	}
	did.facts.Created = made
	b.changedTopics(rc, audit.TopicsCreated, made)
	b.propagation.awaitTopics(ctx, index, made)
	return err
}
