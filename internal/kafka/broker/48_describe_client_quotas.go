package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DescribeClientQuotas (key 48), 0–1. KIP-546.
//
// v1  flexible
//
// A filter names types of entities, and at most one name for each. A strict filter leaves out entities that have
// further types.

func init() {
	serve(api{
		key: 48, min: 0, max: 1, handle: handleDescribeClientQuotas,
		access: []need{{auth.DescribeConfigs, auth.Cluster}},
		audit:  audit.ReadOnly,
	})
}

// Match types of a filter's component.
const (
	matchExact   = 0
	matchDefault = 1
	matchAny     = 2
)

// quotaBytes is the memory of an entity in an answer, decoded and encoded, without its names.
const quotaBytes = 400

func handleDescribeClientQuotas(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DescribeClientQuotasRequest)
	resp := req.ResponseKind().(*kmsg.DescribeClientQuotasResponse)
	err := b.authorizer.mayCluster(rc, auth.DescribeConfigs)
	if err == nil {
		err = checkQuotaFilter(req.Components)
	}
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, err)
		return resp, nil
	}
	resp.ErrorMessage = kmsg.StringPtr("") // empty instead of null, as in Kafka
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	quotas := b.env.Cluster.Image().Quotas
	size := int64(0)
	for e := range quotas.Unsorted() {
		if selects(req, e) {
			size += int64(quotaBytes + len(e.User.Name) + len(e.Client.Name) + len(e.IP.Name))
		}
	}
	if err := b.env.ReserveAnswer(ctx, rc, size); err != nil {
		return nil, err
	}
	for _, e := range quotas.Entities() {
		if selects(req, e) {
			resp.Entries = append(resp.Entries, describeQuotas(e, quotas.Of(e)))
		}
	}
	return resp, nil
}

// quotaParts returns the parts of an entity by Kafka's names for their types, in the order of
// Kafka's answers.
func quotaParts(e *quota.Entity) [3]struct {
	kind string
	part *quota.Part
} {
	return [...]struct {
		kind string
		part *quota.Part
	}{{"client-id", &e.Client}, {"user", &e.User}, {"ip", &e.IP}}
}

// selects says whether a filter selects an entity.
func selects(req *kmsg.DescribeClientQuotasRequest, e quota.Entity) bool {
	for _, p := range quotaParts(&e) {
		i := slices.IndexFunc(req.Components, func(c kmsg.DescribeClientQuotasRequestComponent) bool { return c.EntityType == p.kind })
		if i < 0 {
			if p.part.Set && req.Strict {
				return false
			}
			continue
		}
		c := &req.Components[i]
		if !p.part.Set || c.MatchType == matchDefault && *p.part != quota.Default || c.MatchType == matchExact && p.part.Name != *c.Match {
			return false
		}
	}
	return true
}

func describeQuotas(e quota.Entity, v quota.Values) kmsg.DescribeClientQuotasResponseEntry {
	var out kmsg.DescribeClientQuotasResponseEntry
	for _, p := range quotaParts(&e) {
		if p.part.Set {
			of := kmsg.DescribeClientQuotasResponseEntryEntity{Type: p.kind}
			if *p.part != quota.Default {
				of.Name = &p.part.Name
			}
			out.Entity = append(out.Entity, of)
		}
	}
	for k, value := range v {
		if value != 0 {
			out.Values = append(out.Values, kmsg.DescribeClientQuotasResponseEntryValue{Key: quota.Kind(k).String(), Value: value})
		}
	}
	return out
}

// checkQuotaFilter refuses filters that Kafka refuses.
func checkQuotaFilter(components []kmsg.DescribeClientQuotasRequestComponent) error {
	seen := map[string]bool{}
	for i := range components {
		c := &components[i]
		switch {
		case c.EntityType == "":
			return request.Coded(kerr.InvalidRequest, "Invalid empty entity type.")
		case c.EntityType != "user" && c.EntityType != "client-id" && c.EntityType != "ip":
			return request.Coded(kerr.UnsupportedVersion, "Unsupported entity type "+c.EntityType)
		case seen[c.EntityType]:
			return request.Coded(kerr.InvalidRequest, fmt.Sprintf("Entity type %s cannot appear more than once in the filter.", c.EntityType))
		}
		seen[c.EntityType] = true
		switch {
		case c.MatchType == matchExact && c.Match == nil:
			return request.Coded(kerr.InvalidRequest, "Request specified MATCH_TYPE_EXACT, but set match string to null.")
		case c.MatchType == matchDefault && c.Match != nil:
			return request.Coded(kerr.InvalidRequest, "Request specified MATCH_TYPE_DEFAULT, but also specified a match string.")
		case c.MatchType == matchAny && c.Match != nil:
			return request.Coded(kerr.InvalidRequest, "Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.")
		case c.MatchType < matchExact || c.MatchType > matchAny:
			return request.Coded(kerr.InvalidRequest, fmt.Sprintf("Unknown match type %d", c.MatchType))
		}
	}
	if seen["ip"] && len(seen) > 1 {
		return request.Coded(kerr.InvalidRequest, "Invalid entity filter component combination, "+
			"IP filter component should not be used with user or clientId filter component.")
	}
	return nil
}
