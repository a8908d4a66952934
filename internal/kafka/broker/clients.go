package broker

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/kafka/activity"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

const (
	// clientQueryTimeout bounds the wait for one node's clients.
	clientQueryTimeout = 3 * time.Second
	// parallelClientQueries is how many nodes are asked at a time.
	parallelClientQueries = 8
	// leastClientsOfNode is the least number of rows that a node is asked for. A client that spreads its load may lead
	// the cluster's list without leading any node's.
	leastClientsOfNode = 500
)

// clientAccounts has the activity of this node's clients, and bounds the memory of queries about it. The two limits are
// separate, or nodes that gather at the same time would wait for each other.
type clientAccounts struct {
	ledger    activity.Ledger
	reading   *capacity.Limit // queries that copy the ledger
	gathering *capacity.Limit // queries that ask all nodes
}

func newClientAccounts(clk clock.Clock, queue *waits.Queue) *clientAccounts {
	return &clientAccounts{reading: capacity.NewLimit(clk, 1).ReportTo(queue), gathering: capacity.NewLimit(clk, 2).ReportTo(queue)}
}

// turnFor returns the limit for a query that asks only this node, or all nodes.
func (a *clientAccounts) turnFor(local bool) *capacity.Limit {
	if local {
		return a.reading
	}
	return a.gathering
}

// describeClients answers the adminapi.ClientQuery in the tags of a request, if there is one.
func (b *Broker) describeClients(ctx context.Context, rc *request.Context, from, to *kmsg.Tags) error {
	q, err := adminapi.Get[adminapi.ClientQuery](from, adminapi.ClientsTag)
	if err != nil {
		return nil
	}

	turn := b.clients.turnFor(q.Local)
	if !turn.Acquire(ctx, 1, request.MemoryTimeout, b.env.Draining) {
		return request.ErrBusy
	}
	defer turn.Release(1)

	list := &adminapi.ClientList{
		Seconds: activity.Seconds(b.env.Clock.Now()),
		OwnOnly: !b.guard.Sees(rc.Subject, auth.Describe, auth.Cluster, auth.ClusterName),
	}
	if q.Local {
		list.Clients = activity.Select(b.clients.ledger.Clients(b.env.Clock.Now()), q, activity.Viewer{
			User: rc.Who.Principal.Name(), SeesOthers: !list.OwnOnly,
			SeesTopic: func(topic string) bool { return b.guard.Sees(rc.Subject, auth.Describe, auth.Topic, topic) },
		})
	} else {
		b.gatherClients(ctx, rc, q, list)
	}
	activity.Summarize(list, q)

	adminapi.Put(to, adminapi.ClientsTag, list)
	encoded, _ := adminapi.Bytes(to, adminapi.ClientsTag)
	return b.env.Reserve(ctx, rc, 2*int64(len(encoded)))
}

// gatherClients adds the clients of all nodes to list.
func (b *Broker) gatherClients(ctx context.Context, rc *request.Context, q adminapi.ClientQuery, list *adminapi.ClientList) {
	q.Local = true
	q.Limit = max(q.Rows(), leastClientsOfNode)

	var mu sync.Mutex // guards list
	list.SilentNodes = b.askEachNode(func(node int32) error {
		req := kmsg.NewPtrDescribeClusterRequest()
		adminapi.Put(&req.UnknownTags, adminapi.ClientsTag, q)

		resp := kmsg.NewPtrDescribeClusterResponse()
		if err := b.askAsClient(ctx, rc, node, req, resp); err != nil {
			return err
		}
		part, err := adminapi.Get[adminapi.ClientList](&resp.UnknownTags, adminapi.ClientsTag)
		if err != nil {
			return err
		}

		mu.Lock()
		defer mu.Unlock()
		activity.Merge(list, &part, q)
		return nil
	})
}

// askEachNode calls ask for all nodes, several at a time, and returns those for which it has failed, in order.
func (b *Broker) askEachNode(ask func(node int32) error) (silent []int32) {
	var mu sync.Mutex // guards silent
	var work []func()
	for _, node := range sortedNodes(b.image()) {
		work = append(work, func() {
			if ask(node.ID) != nil {
				mu.Lock()
				defer mu.Unlock()
				silent = append(silent, node.ID)
			}
		})
	}
	request.InParallel(b.env.Clock, work, parallelClientQueries)

	slices.Sort(silent)
	return silent
}

// askAsClient asks a node in the name of the request's user, whose permissions that node checks.
func (b *Broker) askAsClient(ctx context.Context, rc *request.Context, node int32, req kmsg.Request, resp kmsg.Response) error {
	isPeer := node != b.env.Cluster.NodeID()
	if isPeer && (b.env.Forwarder.PeerVersion(node) == 0 || !b.env.Cluster.Live(node)) {
		return errUnreached
	}

	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, clientQueryTimeout)
	defer cancel()

	body, err := b.relayRequest(ctx, node, identityOf(rc), adminapi.CommandLineClient, req)
	if err != nil {
		return err
	}
	return resp.ReadFrom(body)
}
