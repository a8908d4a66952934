package broker

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// Clients ask any broker that they know for metadata, and prefer one to which they are connected. So
// they are steered away from degraded or network-partitioned nodes, whose responses may be slow or
// stale:
//
//   - A degraded node that leads nothing is left out of the list of brokers, as a stopped one is. So is a node
//     that is avoided for an expired certificate (package expiry).
//   - A node that is network-partitioned lists all brokers, because it can't tell whether they are
//     down. A client that knew only this node could never leave it.
//   - A node that is degraded or network-partitioned may not have heard of a leader or a topic. It
//     gives a new connection one incomplete response, so that the client learns the broker list. It
//     closes any other connection instead of sending such a response, and the client then asks another
//     broker.
//   - Requests for the controller would wait until their timeout at a node that is network-partitioned,
//     or whose disk hangs. On connections opened before the failure, requests in flight time out at
//     once, and the next one closes the connection. Connections opened just after the failure wait only briefly.
//   - In proxy mode a node that is degraded or network-partitioned closes connections
//     (request.Env.ShouldEvict), so that the load balancer can give them to other nodes.

// errAskAnother closes a connection without a response or a log message.
var errAskAnother = fmt.Errorf("another node can serve the client better: %w", net.ErrClosed)

// evictionState decides whether a degraded or network-partitioned node keeps a connection open.
type evictionState struct {
	opened time.Time
	// toldLeaderless is set once the connection has had its one incomplete response. Only the second stage
	// uses it.
	toldLeaderless bool
}

// inBrokerList reports whether a response lists a node even if it leads none of the requested
// partitions.
func (cv *clusterView) inBrokerList(rc *request.Context, node int32) bool {
	cluster := cv.env.Cluster
	h := cluster.Health()
	if cv.redirectsClient(rc) && (h.CutOff || slices.Contains(h.Healthy, node)) {
		return true
	}
	usable := request.Healthy(cluster, node) && !cv.env.Unusable(node, rc.Mode)
	return usable || (cluster.Live(node) && cluster.LeadsAny(node))
}

// redirectsClient says whether this node is degraded or network-partitioned, and sends the client to
// the other nodes.
func (cv *clusterView) redirectsClient(rc *request.Context) bool {
	return cv.env.Cluster.Health().Unhealthy() && !ownTool(rc) && !rc.Mode.ProxyMode
}

// ownTool reports whether the request's client id is that of Chronik's command line or web console.
func ownTool(rc *request.Context) bool {
	return rc.Client() == adminapi.CommandLineClient || rc.Client() == adminapi.ConsoleClient
}

// substituteController returns the node that a redirected client should send admin requests to: a healthy node or, if
// this node is network-partitioned, a node that it can't reach. Some of the unreachable nodes may be down, so the
// choice rotates.
func (cv *clusterView) substituteController(img *metadata.Image, rc *request.Context) (node int32, ok bool) {
	if !cv.redirectsClient(rc) {
		return -1, false
	}
	h := cv.env.Cluster.Health()
	nodes := slices.DeleteFunc(sortedNodes(img), func(n *metadata.Node) bool {
		_, listens := rc.Mode.Endpoint(n)
		if h.CutOff {
			return !listens || cv.env.Cluster.Live(n.ID)
		}
		return !listens || !slices.Contains(h.Healthy, n.ID)
	})
	if len(nodes) == 0 {
		return -1, false
	}
	return nodes[rc.Received.Second()%len(nodes)].ID, true
}

// mustKeepOpen says whether closing the connection would lose acks=0 records that this node can still forward.
func (c *conn) mustKeepOpen() bool {
	return !c.broker.env.Cluster.Health().CutOff && c.produce.Unacknowledged()
}

func (c *conn) shouldEvict() bool { return c.broker.env.ShouldEvict(c.eviction.opened, c.mode) }

// handleOrEvict runs the handler. It cancels a request for the controller, as if it had timed out, once
// the connection should be evicted or this node has left the broker list.
func (c *call) handleOrEvict(ctx context.Context) (kmsg.Response, error) {
	b := c.conn.broker
	rc := &c.rc

	forController := apis[rc.Key].administers() || rc.Key == int16(kmsg.InitProducerID)
	if !forController || ownTool(rc) || c.conn.mustKeepOpen() {
		return c.handle(b, ctx, rc, c.req)
	}

	self := b.env.Cluster.NodeID()
	mustEvict := func() bool {
		if c.conn.shouldEvict() {
			return true
		}
		return b.view.redirectsClient(rc) && !b.view.inBrokerList(rc, self)
	}
	if mustEvict() {
		return nil, errAskAnother
	}

	if req, ok := c.req.(*kmsg.InitProducerIDRequest); ok && req.TransactionalID == nil && b.view.redirectsClient(rc) {
		return c.handleWithin(ctx, access.DegradedWait) // Producers ask any broker for their ids.
	}
	if b.view.redirectsClient(rc) && c.conn.mayBeMisdirected() {
		return c.handleWithin(ctx, detectionLag)
	}

	return c.handleUntil(ctx, mustEvict)
}

// handleUntil runs the handler, and cancels it when a change in the cluster makes mustEvict true.
func (c *call) handleUntil(ctx context.Context, mustEvict func() bool) (kmsg.Response, error) {
	b := c.conn.broker
	ctx, cancel := context.WithCancel(ctx)
	watcher := clock.Group{Clock: b.env.Clock}
	watcher.Go(func() {
		err := b.env.Cluster.Await(ctx, mustEvict)
		if err == nil {
			cancel()
		}
	})

	defer watcher.Wait()
	defer cancel()
	return c.handle(b, ctx, &c.rc, c.req)
}

// detectionLag is how much later than a network-partitioned node the others may notice the partition.
const detectionLag = 5 * time.Second

// mayBeMisdirected reports whether this node is network-partitioned, and the connection was opened while the others may
// still have named it as the controller.
func (c *conn) mayBeMisdirected() bool {
	h := c.broker.env.Cluster.Health()
	return h.CutOff && c.eviction.opened.Before(h.Since.Add(detectionLag))
}

// handleWithin runs the handler, and closes the connection if that takes longer than limit.
func (c *call) handleWithin(ctx context.Context, limit time.Duration) (kmsg.Response, error) {
	ctx, cancel := clock.WithTimeout(ctx, c.conn.broker.env.Clock, limit)
	defer cancel()

	resp, err := c.handle(c.conn.broker, ctx, &c.rc, c.req)
	if ctx.Err() != nil {
		return nil, errAskAnother
	}
	return resp, err
}

// closesInstead reports whether to close the connection instead of sending the response. It remembers
// that the connection has had an incomplete one.
func (c *conn) closesInstead(rc *request.Context, resp kmsg.Response) bool {
	if !c.broker.env.Cluster.Health().Unhealthy() || c.mustKeepOpen() {
		return false
	}
	if c.mode.ProxyMode {
		return c.shouldEvict() && rc.Key == int16(kmsg.Fetch) // Package produce evicts producers.
	}
	if !c.broker.view.redirectsClient(rc) {
		return false
	}

	incomplete := lacksLeader(resp) || c.broker.view.mayMissTopic(resp)
	if !incomplete {
		return false
	}

	told := c.eviction.toldLeaderless
	c.eviction.toldLeaderless = true
	return c.shouldEvict() || told
}

// mayMissTopic says whether an answer calls a topic unknown, while other nodes may have later metadata.
func (cv *clusterView) mayMissTopic(resp kmsg.Response) bool {
	unknown := func(t kmsg.MetadataResponseTopic) bool {
		return t.ErrorCode != 0 && kerr.IsRetriable(kerr.ErrorForCode(t.ErrorCode))
	}
	if m, ok := resp.(*kmsg.MetadataResponse); !ok || !slices.ContainsFunc(m.Topics, unknown) {
		return false
	}

	cluster := cv.env.Cluster
	ahead := func(node int32) bool { return cluster.ImageIndex(node) > cluster.Image().Index }
	return cluster.Health().CutOff || slices.ContainsFunc(cluster.Health().Healthy, ahead)
}

// lacksLeader says whether an answer fails to name the leader of a partition, or a coordinator.
func lacksLeader(resp kmsg.Response) bool {
	switch resp := resp.(type) {
	case *kmsg.MetadataResponse:
		return slices.ContainsFunc(resp.Topics, func(t kmsg.MetadataResponseTopic) bool {
			return slices.ContainsFunc(t.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader < 0 })
		})
	case *kmsg.FindCoordinatorResponse:
		return resp.NodeID < 0 || slices.ContainsFunc(resp.Coordinators, func(c kmsg.FindCoordinatorResponseCoordinator) bool { return c.NodeID < 0 })
	}
	return false
}
