package client

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

var errNoDiagnostics = errors.New("only nodes of Chronik provide logs, metrics and profiles to this command")

// Diagnostics sends a query for a debug bundle to a client or to one of its brokers. If the user is no administrator, the
// error matches kerr.ClusterAuthorizationFailed.
func Diagnostics(ctx context.Context, to kmsg.Requestor, q adminapi.DiagnosticsQuery) (*adminapi.Diagnostics, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	adminapi.Put(&req.UnknownTags, adminapi.DiagnosticsTag, q)
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	result, err := readTagged[adminapi.Diagnostics](&resp.UnknownTags, adminapi.DiagnosticsTag, errNoDiagnostics)
	switch {
	case err != nil:
		return nil, err
	case result.Denied:
		return nil, Refusal(kerr.ClusterAuthorizationFailed, result.Error)
	case result.Error != "":
		return nil, errors.New(result.Error)
	}
	return result, nil
}
