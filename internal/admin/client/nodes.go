package client

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// AbandonDisk declares the old data directory of a waiting node lost. The caller must first check that the node has a
// Claim, because Kafka treats this request as the removal of the node.
func (s *Cluster) AbandonDisk(ctx context.Context, node int32) error {
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = node
	req.UnknownTags.Set(adminapi.AbandonTag, nil)
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return err
	}
	return ResponseError(resp.ErrorCode, resp.ErrorMessage)
}

// Remove removes a stopped node from the cluster permanently.
func (s *Cluster) Remove(ctx context.Context, id int32) error {
	req := kmsg.NewPtrUnregisterBrokerRequest()
	req.BrokerID = id
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return err
	}
	return ResponseError(resp.ErrorCode, resp.ErrorMessage)
}
