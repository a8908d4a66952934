package client

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// describeTagged sends a query of Chronik's own admin protocol, or an empty field if query is nil.
// missing is the error for an answer without the field.
func describeTagged[T any](ctx context.Context, s *Cluster, tag uint32, query any, missing error) (*T, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	if query == nil {
		req.UnknownTags.Set(tag, nil)
	} else {
		adminapi.Put(&req.UnknownTags, tag, query)
	}
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}
	return readTagged[T](&resp.UnknownTags, tag, missing)
}

// executeTagged is describeTagged for a command.
func executeTagged[T any](ctx context.Context, s *Cluster, tag uint32, command any, missing error) (*T, error) {
	return sendTagged[T](ctx, s, kmsg.NewPtrIncrementalAlterConfigsRequest(), tag, command, missing)
}

// sendTagged is executeTagged with a request that the caller has prepared. It prefers a node that is not in avoid.
func sendTagged[T any](ctx context.Context, s *Cluster, req *kmsg.IncrementalAlterConfigsRequest, tag uint32, command any, missing error,
	avoid ...int32,
) (*T, error) {
	adminapi.Put(&req.UnknownTags, tag, command)
	// The client reaches only the brokers in its metadata, which omits degraded nodes.
	cluster, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).RequestWith(ctx, s.Client)
	if err != nil || len(cluster.Brokers) == 0 {
		return nil, cmp.Or(err, missing)
	}
	// The broker is chosen here, because the client would not send a request without resources to any broker.
	i := slices.IndexFunc(cluster.Brokers, func(b kmsg.MetadataResponseBroker) bool { return !slices.Contains(avoid, b.NodeID) })
	resp, err := req.RequestWith(ctx, s.Client.Broker(int(cluster.Brokers[max(i, 0)].NodeID)))
	if err != nil {
		return nil, err
	}
	return readTagged[T](&resp.UnknownTags, tag, missing)
}

func readTagged[T any](tags *kmsg.Tags, tag uint32, missing error) (*T, error) {
	message, err := adminapi.Get[T](tags, tag)
	if errors.Is(err, adminapi.ErrAbsent) {
		return nil, missing
	}
	return &message, err
}

// resultError converts the error text of a command's result. Results have no error codes, so a denial is known by its text.
func resultError(text string) error {
	if text == kerr.ClusterAuthorizationFailed.Error() {
		return kerr.ClusterAuthorizationFailed
	}
	return errors.New(text)
}
