package client

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// ErrNoRevocations is the error of a cluster that can't keep a list of revoked certificates.
var ErrNoRevocations = errors.New("the cluster keeps no list of revoked certificates: that needs Chronik 0.9.0 or later on all nodes")

// Revocations returns the revoked certificates, as some node knows them.
func (s *Cluster) Revocations(ctx context.Context) (*adminapi.Revocations, error) {
	return s.revocationsFrom(ctx, s.Client)
}

// RevocationsOf returns the certificates that one node rejects.
func (s *Cluster) RevocationsOf(ctx context.Context, node int32) (*adminapi.Revocations, error) {
	return s.revocationsFrom(ctx, s.Client.Broker(int(node)))
}

func (s *Cluster) revocationsFrom(ctx context.Context, from kmsg.Requestor) (*adminapi.Revocations, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(adminapi.RevocationsTag, nil)
	req.UnknownTags.Set(adminapi.HealthTag, nil)
	req.UnknownTags.Set(adminapi.CallerTag, nil)
	resp, err := req.RequestWith(ctx, from)
	if err != nil {
		return nil, err
	}

	// The health needs the same permission, and every client gets its identity.
	if adminapi.Has(&resp.UnknownTags, adminapi.CallerTag) && !adminapi.Has(&resp.UnknownTags, adminapi.HealthTag) {
		return nil, Needing(kerr.ClusterAuthorizationFailed, OnCluster(auth.Describe))
	}
	return readTagged[adminapi.Revocations](&resp.UnknownTags, adminapi.RevocationsTag, ErrNoRevocations)
}

// ChangeRevocation adds or removes a revocation. With dry it only asks whether the cluster would do so. avoid has the nodes
// that the change disconnects, and which therefore could not report its outcome.
func (s *Cluster) ChangeRevocation(ctx context.Context, cmd adminapi.RevocationCommand, dry bool, avoid ...int32) (*adminapi.RevocationResult, error) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = dry
	result, err := sendTagged[adminapi.RevocationResult](ctx, s, req, adminapi.RevocationsTag, cmd, ErrNoRevocations, avoid...)
	if err != nil {
		return nil, err
	}

	if result.Code == kerr.UnsupportedVersion.Code {
		return nil, errors.Join(ErrNoRevocations, errors.New(result.Error))
	}
	return result, ResponseError(result.Code, &result.Error)
}
