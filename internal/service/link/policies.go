package link

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/policy"
)

// comparePolicies notes the source's topic policies that the mirrors would lack after a failover. A link copies no
// policy, because budgets and replication factors depend on the cluster's size.
func (d *driver) comparePolicies(ctx context.Context, mirrors []*metadata.Topic, o *outcome) error {
	if len(mirrors) == 0 {
		return nil
	}

	req := kmsg.NewPtrDescribeClusterRequest()
	adminapi.Put(&req.UnknownTags, adminapi.PoliciesTag, adminapi.PolicyQuery{Stored: true})
	atSource, err := askTagged[[]policy.Report](ctx, d.source, req, adminapi.PoliciesTag)
	if err != nil {
		return err
	}

	if missing := missingPolicies(atSource, d.Image().Policies, namesOf(mirrors)); len(missing) > 0 {
		o.note("the source has topic policies for %q, and this cluster does not: set them with chronik apply", shorten(missing))
	}
	return nil
}

// missingPolicies returns the prefixes of the source's policies that apply to a mirror, and have no policy here.
func missingPolicies(atSource []policy.Report, here *policy.Set, mirrors []string) []string {
	var prefixes []string
	for _, p := range atSource {
		if _, exists := here.Get(p.Prefix); !exists && slices.ContainsFunc(mirrors, p.Matches) {
			prefixes = append(prefixes, p.Prefix)
		}
	}
	return prefixes
}
