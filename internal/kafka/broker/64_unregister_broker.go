package broker

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// UnregisterBroker (key 64), 0. KIP-500.
//
// The request removes a stopped node from the cluster permanently. Unlike Kafka, Chronik refuses it
// while the node runs or has replicas, because a replica counts for its partition's majority until
// it has been moved to another node.
//
// With adminapi.AbandonTag the node stays registered. The cluster only gives up the node's old data directory, so that
// the node can rejoin with a new directory.

func init() {
	serve(api{
		key: 64, min: 0, max: 0, handle: handleUnregisterBroker,
		access: []need{{auth.Alter, auth.Cluster}},
		audit:  audit.Logs(audit.NodeRemoved),
	})
}

func handleUnregisterBroker(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.UnregisterBrokerRequest)
	resp := req.ResponseKind().(*kmsg.UnregisterBrokerResponse)
	if err := b.authorizer.mayCluster(rc, auth.Alter); err != nil {
		resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, err)
		return resp, nil
	}
	ctx, cancel := b.adminContext(ctx, 0)
	defer cancel()
	remove, done := b.env.Controller.RemoveNode, audit.NodeRemoved
	if adminapi.Has(&req.UnknownTags, adminapi.AbandonTag) && b.cfg.Directories != nil {
		remove, done = b.cfg.Directories.Abandon, audit.DirectoryAbandoned
	}

	log := b.changesOf(rc, "node", req.BrokerID)
	defer log.end()
	log.announce()

	err := remove(ctx, req.BrokerID)
	if errors.Is(err, controller.ErrUnknownNode) {
		err = request.Coded(kerr.BrokerIDNotRegistered, err.Error())
	}
	log.result(err, done, "node", req.BrokerID)
	resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, err)
	return resp, nil
}
