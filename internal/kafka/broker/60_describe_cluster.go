package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DescribeCluster (key 60), 0–2. KIP-700.
//
// v1  endpoint type (KIP-919): 1 for brokers, 2 for controllers, which have no endpoint here
// v2  fenced brokers if the client asks for them (KIP-1073)
//
// In proxy mode there is one broker, as in Metadata. Chronik's own tools also ask for the listeners
// that some nodes lack, and about object storage, links, policies and dead-letter records (package adminapi).

func init() {
	serve(api{
		key: 60, min: 0, max: 2, handle: handleDescribeCluster,
		access: free,
		audit:  audit.ReadOnly,
	})
}

func handleDescribeCluster(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DescribeClusterRequest)
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	resp.EndpointType = req.EndpointType
	switch {
	case rc.Version < 1 || req.EndpointType == 1:
		resp.EndpointType = 1
	case req.EndpointType == 2:
		return b.failDescribeCluster(rc, resp, request.Coded(kerr.MismatchedEndpointType,
			"The request was sent to an endpoint of the wrong type: this one is for brokers, and there is none for controllers."))
	default:
		return b.failDescribeCluster(rc, resp, request.Coded(kerr.UnsupportedEndpointType, "Unsupported endpoint type."))
	}
	img := b.env.Cluster.Image()
	resp.ClusterID = img.ClusterID
	resp.ControllerID = b.view.adminController(img, rc)
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = b.authorizer.clusterOperationBits(rc)
	}
	b.describeBucket(ctx, rc, &req.UnknownTags, &resp.UnknownTags)
	b.describeLinks(ctx, rc, &req.UnknownTags, &resp.UnknownTags)
	if adminapi.Has(&req.UnknownTags, adminapi.ListenerGapsTag) && b.guard.Sees(rc.Subject, auth.Describe, auth.Cluster, auth.ClusterName) {
		adminapi.Put(&resp.UnknownTags, adminapi.ListenerGapsTag, metadata.ListenerGaps(img.Nodes))
	}
	b.describePolicies(rc, &req.UnknownTags, &resp.UnknownTags)
	b.describeRevocations(rc, &req.UnknownTags, &resp.UnknownTags)
	b.describeDeletions(rc, &req.UnknownTags, &resp.UnknownTags)
	b.describeErasure(ctx, rc, &req.UnknownTags, &resp.UnknownTags)
	b.describeCaller(rc, &req.UnknownTags, &resp.UnknownTags)
	b.health.describeHealth(rc, &req.UnknownTags, &resp.UnknownTags)
	b.describeDeadLetters(rc, &req.UnknownTags, &resp.UnknownTags)
	b.describeDiagnostics(ctx, rc, &req.UnknownTags, &resp.UnknownTags)
	if err := b.describeClients(ctx, rc, &req.UnknownTags, &resp.UnknownTags); err != nil {
		return nil, err
	}
	if rc.Mode.ProxyMode {
		front := kmsg.NewDescribeClusterResponseBroker()
		front.NodeID, front.Host, front.Port = frontID(img), rc.Mode.Host, rc.Mode.Port
		if n := img.Nodes[b.front.frontNode(img)]; n != nil {
			front.Rack = request.RackOf(n)
		}
		resp.Brokers = append(resp.Brokers, front)
		return resp, nil
	}
	for _, n := range sortedNodes(img) {
		live := b.env.Cluster.Live(n.ID)
		at, ok := rc.Mode.Endpoint(n)
		if !ok || !live && !req.IncludeFencedBrokers {
			continue
		}
		out := kmsg.NewDescribeClusterResponseBroker()
		out.NodeID, out.Host, out.Port, out.Rack, out.IsFenced = n.ID, at.Host, at.Port, request.RackOf(n), !live
		resp.Brokers = append(resp.Brokers, out)
	}
	return resp, nil
}

func (b *Broker) failDescribeCluster(rc *request.Context, resp *kmsg.DescribeClusterResponse, err error) (kmsg.Response, error) {
	resp.EndpointType = 1 // in every error, as in Kafka
	resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, err)
	return resp, nil
}
