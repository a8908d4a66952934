package link

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// compareRevocations notes the clients whose certificates the source has revoked, and which this cluster could admit after
// a failover. A link copies no revocation, because a subject may stand for someone else here, as those of nodes do.
func (d *driver) compareRevocations(ctx context.Context, o *outcome) error {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(adminapi.RevocationsTag, nil)
	atSource, err := askTagged[adminapi.Revocations](ctx, d.source, req, adminapi.RevocationsTag)
	if err != nil {
		return err
	}

	isNode := func(subject string) bool { return strings.HasPrefix(subject, "CN=node-") }
	missing := slices.DeleteFunc(d.Image().Revocations.Lacks(atSource.Cluster), isNode)
	if len(missing) > 0 {
		o.note("the source has revoked certificates of %q, and this cluster has not: if it trusts their CA, run chronik cert revoke here too",
			shorten(missing))
	}
	return nil
}
