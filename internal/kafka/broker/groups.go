package broker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// This file has the code that the APIs of consumer groups share: they find the coordinator of a
// group, and wait for it.

// InternalTopic returns how an internal topic is to be created. ok is false while the cluster has
// too few nodes for the replicas.
type InternalTopic func() (partitions int32, replicas int16, configs map[string]string, ok bool)

// wait calls start, and waits until done is called, for as long as bound allows. When this node
// stops, clients are told to look for another coordinator.
func wait[T any](b *Broker, ctx context.Context, bound time.Duration, start func(done func(T, error))) (T, error) {
	o := &future[T]{}
	start(o.set)
	return o.await(b, ctx, bound)
}

// waitAtRest is wait for a request whose processor time counts against a quota. The time spent
// waiting does not count.
func waitAtRest[T any](b *Broker, ctx context.Context, rc *RequestContext, start func(done func(T, error))) (T, error) {
	o := &future[T]{}
	start(o.set)
	defer rc.Quota.Rest(rc.Quota.Begin())
	return o.await(b, ctx, b.cfg.RequestTimeout)
}

// future is the result of a call to a coordinator. Most results arrive before await is called,
// which then needs no timer.
type future[T any] struct {
	mu    sync.Mutex
	done  bool
	value T
	err   error
	ended chan struct{} // closed with the result; nil before await
}

func (o *future[T]) set(v T, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.done, o.value, o.err = true, v, err
	if o.ended != nil {
		close(o.ended)
	}
}

func (o *future[T]) await(b *Broker, ctx context.Context, bound time.Duration) (T, error) {
	o.mu.Lock()
	if o.done {
		defer o.mu.Unlock()
		return o.value, o.err
	}
	ended := make(chan struct{})
	o.ended = ended
	o.mu.Unlock()
	expired, stop := clock.After(b.cfg.Clock, bound)
	defer stop()
	var none T
	switch clock.Select(b.cfg.Clock, ended, b.draining.ch, expired, ctx.Done()) {
	case 0: // ended
		return o.value, o.err
	case 1: // this node stops
		return none, group.ErrNotCoordinator
	}
	return none, group.ErrNotAvailable
}

// offsetsPartition returns the partition of __consumer_offsets that has a group, nil if there is no
// such topic yet. Its leader coordinates the group.
func (b *Broker) offsetsPartition(img *metadata.Image, id string) *metadata.Partition {
	t := img.Topics.At(group.Topic)
	if t == nil || len(t.Partitions) == 0 {
		return nil
	}
	return t.Partitions[b.cfg.Groups.PartitionOf(id, int32(len(t.Partitions)))]
}

// presentWait is how long a request waits until this node's metadata is up to date.
const presentWait = time.Second

// presentImage waits until this node's metadata is as new as the newest that another node has
// reported, and returns it. If that does not happen in time, it returns the older metadata with
// group.ErrNotAvailable. A group's coordinator needs new metadata to find the topic that a name
// stands for: while its link to the metadata's leader is down, a topic may be deleted and created
// again under the same name.
func (b *Broker) presentImage(ctx context.Context) (*metadata.Image, error) {
	img, known := b.cfg.Cluster.Image(), uint64(0)
	for id := range img.Nodes {
		known = max(known, b.cfg.Cluster.ImageIndex(id))
	}
	if img.Index >= known {
		return img, nil
	}
	ctx, cancel := clock.WithTimeout(ctx, b.cfg.Clock, presentWait)
	defer cancel()
	if b.cfg.Cluster.Await(ctx, func() bool { return b.cfg.Cluster.Image().Index >= known }) != nil {
		return img, group.ErrNotAvailable
	}
	return b.cfg.Cluster.Image(), nil
}

// askCoordinator forwards a client's request to another node. The error is one that the client can
// be answered with.
func (b *Broker) askCoordinator(ctx context.Context, rc *RequestContext, may access.Permit, node int32, bound time.Duration, req kmsg.Request) (kmsg.Response, error) {
	if rc.abandoned() {
		return nil, group.ErrNotCoordinator
	}
	if b.proxied.groups.Add(1) > maxProxied {
		b.proxied.groups.Add(-1)
		return nil, group.ErrNotAvailable
	}
	defer b.proxied.groups.Add(-1)
	ctx, cancel := clock.WithTimeout(ctx, b.cfg.Clock, bound)
	g := clock.Group{Clock: b.cfg.Clock}
	defer func() { cancel(); g.Wait() }()
	resp, err := wait(b, ctx, bound, func(done func(kmsg.Response, error)) {
		g.Go(func() { done(b.askPeerAs(ctx, rc, may, node, req)) })
	})
	if err == nil {
		return resp, nil
	}
	b.log.Debug("a group's coordinator did not answer", "node", node, "key", rc.Key, "error", err)
	if errors.Is(err, transport.ErrPeerDown) || errors.Is(err, transport.ErrPeerUnknown) {
		return nil, errUnreached
	}
	return nil, group.ErrNotCoordinator // the client looks for the coordinator, and tries again
}

// errUnreached says that the coordinator has certainly not got a request.
var errUnreached = fmt.Errorf("the coordinator's node can't be reached: %w", group.ErrNotCoordinator)

// reachWait is how long a request waits in one-address mode until this node knows and reaches the
// coordinator, and reachPause is the time between two attempts. The client has no other way to the
// coordinator, and would pause longer after each error.
const (
	reachWait  = 3 * time.Second
	reachPause = 50 * time.Millisecond
)

// fromCoordinator forwards req to the group's coordinator if that is necessary, and returns the
// answer. If answer is nil, this node must answer: with err if that is set, otherwise from its own
// groups.
func (b *Broker) fromCoordinator(ctx context.Context, rc *RequestContext, may access.Permit, id string, bound time.Duration, req kmsg.Request) (answer kmsg.Response, err error) {
	if b.cfg.Groups == nil {
		return nil, group.ErrNotAvailable
	}
	return b.fromLeader(ctx, rc, may, b.offsetsPartition(b.cfg.Cluster.Image(), id), bound, req)
}

// fromLeader is like fromCoordinator. The coordinator is the leader of p, a partition of an
// internal topic. p is nil if that topic does not exist yet.
func (b *Broker) fromLeader(ctx context.Context, rc *RequestContext, may access.Permit, p *metadata.Partition, bound time.Duration, req kmsg.Request) (answer kmsg.Response, err error) {
	if p == nil {
		if rc.Mode.OneAddress && !rc.FromPeer {
			return nil, group.ErrNotCoordinator
		}
		return nil, nil
	}
	clk := b.cfg.Clock
	for late := clk.Now().Add(reachWait); ; {
		node, known := b.elsewhere(rc, p.Group)
		if known && node < 0 {
			return nil, nil
		}
		err = group.ErrNotAvailable
		if known {
			if answer, err = b.askCoordinator(ctx, rc, may, node, bound, req); err != errUnreached {
				return answer, err
			}
		}
		if !clk.Now().Before(late) {
			return nil, err
		}
		next, stop := clock.After(clk, reachPause)
		which := clock.Select(clk, next, b.draining.ch, ctx.Done())
		stop()
		if which != 0 {
			return nil, err
		}
	}
}

// memberRequest is fromCoordinator for the requests of a group's members, which need permission to
// read the group.
func (b *Broker) memberRequest(ctx context.Context, rc *RequestContext, id string, bound time.Duration, req kmsg.Request) (answer kmsg.Response, err error) {
	may := b.guard.Permit(rc.Subject, auth.Read, auth.Group, id)
	if !may.Given() {
		return nil, kerr.GroupAuthorizationFailed
	}
	return b.fromCoordinator(ctx, rc, may, id, bound, req)
}

// groupFromCoordinator is fromCoordinator for an API whose requests name many groups: req names
// this group alone, and groups returns the groups of the answer.
func groupFromCoordinator[G any](b *Broker, ctx context.Context, rc *RequestContext, may access.Permit, id string, req kmsg.Request, groups func(kmsg.Response) []G) (answer *G, err error) {
	resp, err := b.fromCoordinator(ctx, rc, may, id, b.cfg.RequestTimeout, req)
	if resp == nil {
		return nil, err
	}
	got := groups(resp)
	if len(got) != 1 {
		return nil, kerr.UnknownServerError
	}
	return &got[0], nil
}

// describeRefusal returns the code and the message for a group that could not be described.
func (b *Broker) describeRefusal(rc *RequestContext, err error) (code int16, message *string) {
	if code, message = b.refusal(rc, err); code != kerr.GroupIDNotFound.Code {
		message = nil // Kafka has a message for no other error
	}
	return code, message
}

func clientID(rc *RequestContext) string {
	if rc.ClientID == nil {
		return ""
	}
	return *rc.ClientID
}

// clientHost returns the client's address as Kafka shows it.
func clientHost(rc *RequestContext) string {
	if rc.clientHost != "" || rc.Remote == nil {
		return rc.clientHost
	}
	host, _, err := net.SplitHostPort(rc.Remote.String())
	if err != nil {
		host = rc.Remote.String()
	}
	return "/" + host
}

// ensureOffsetsTopic creates __consumer_offsets if it is missing.
func (b *Broker) ensureOffsetsTopic(ctx context.Context) error {
	if b.cfg.Groups == nil || b.cfg.OffsetsTopic == nil {
		return coded(kerr.CoordinatorNotAvailable, "this node serves no consumer groups")
	}
	return b.ensureInternalTopic(ctx, group.Topic, b.cfg.OffsetsTopic)
}

// ensureInternalTopic creates a topic of a coordinator if it is missing.
func (b *Broker) ensureInternalTopic(ctx context.Context, name string, how InternalTopic) error {
	if b.cfg.Cluster.Image().Topics.At(name) != nil {
		return nil
	}
	partitions, replicas, configs, ok := how()
	if !ok {
		b.complain("clients have no coordinator, because the cluster has too few nodes for the replicas of its topic: start the others", "topic", name, "replicas", replicas)
		return coded(kerr.CoordinatorNotAvailable, "the cluster has too few nodes for the replicas of "+name+": start the others")
	}
	ask := []controller.NewTopic{{Name: name, Partitions: partitions, ReplicationFactor: replicas, Configs: configs}}
	_, err := resultAt(b.cfg.Controller.CreateTopics(ctx, ask, false), 0)
	if err != nil && errorOf(err) != kerr.TopicAlreadyExists {
		if ctx.Err() == nil { // otherwise the client closed its connection, or the node is stopping
			b.log.Warn("an internal topic could not be created; clients are told to try again", "topic", name, "error", err)
		}
		return coded(kerr.CoordinatorNotAvailable, err.Error())
	}
	_ = b.cfg.Cluster.Await(ctx, func() bool { return b.cfg.Cluster.Image().Topics.At(name) != nil })
	return nil
}

// nullSince returns s for an answer. An empty string becomes null from version since on, where the
// answer allows null.
func nullSince(rc *RequestContext, since int16, s string) *string {
	if rc.Version >= since && s == "" {
		return nil
	}
	return &s
}

// joinBound bounds the wait for a generation. A coordinator ends every rebalance by itself long
// before.
func joinBound(rebalance int32) time.Duration {
	return 2*time.Duration(max(rebalance, 0))*time.Millisecond + 15*time.Minute
}
