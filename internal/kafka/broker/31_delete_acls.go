package broker

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DeleteAcls (key 31), 1–3. KIP-140, KIP-290.
//
// v1  pattern types
// v2  flexible
// v3  user resources
//
// While ACLs are off every filter is refused with SECURITY_DISABLED, as in Kafka without an authorizer. The answer
// comes when all live nodes have applied the deletion. An ACL that two filters select is in the answer to the first.

func init() {
	serve(api{
		key: 31, min: 1, max: 3, handle: handleDeleteACLs,
		access: []need{{auth.Alter, auth.Cluster}},
		audit:  audit.Logs(audit.ACLDeleted),
	})
}

func handleDeleteACLs(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DeleteACLsRequest)
	resp := req.ResponseKind().(*kmsg.DeleteACLsResponse)
	resp.Results = make([]kmsg.DeleteACLsResponseResult, len(req.Filters))
	denied := b.authorizer.mayChangeACLs(rc)
	var ask []auth.Filter
	for i := range req.Filters {
		f := &req.Filters[i]
		if !knownACL(int8(f.ResourceType), int8(f.ResourcePatternType), int8(f.Operation), int8(f.PermissionType)) {
			return nil, errUnknownACL
		}
		resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage = b.env.Refusal(rc, denied)
		ask = append(ask, auth.Filter{
			Type: auth.ResourceType(f.ResourceType), Name: f.ResourceName, Pattern: auth.Pattern(f.ResourcePatternType),
			Principal: f.Principal, Host: f.Host, Operation: auth.Operation(f.Operation), Permission: auth.Permission(f.PermissionType),
		})
	}
	if denied != nil || len(ask) == 0 {
		return resp, nil
	}

	log := b.changesOf(rc)
	defer log.end()
	log.announceList("filters", namesOf(ask, describeFilter))

	results := b.propagation.changeSecurity(ctx, func(ctx context.Context) []controller.SecurityResult { return b.env.Controller.DeleteACLs(ctx, ask) })
	for i := range resp.Results {
		out := &resp.Results[i]
		out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, results[i].Err)
		log.failure(results[i].Err, "filter", describeFilter(ask[i]))
		out.MatchingACLs = []kmsg.DeleteACLsResponseResultMatchingACL{}
		for _, a := range results[i].Deleted {
			log.Info(audit.ACLDeleted, "acl", a)
			out.MatchingACLs = append(out.MatchingACLs, kmsg.DeleteACLsResponseResultMatchingACL{
				ResourceType: kmsg.ACLResourceType(a.Resource.Type), ResourceName: a.Resource.Name, ResourcePatternType: kmsg.ACLResourcePatternType(a.Resource.Pattern),
				Principal: string(a.Principal), Host: a.Host, Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission),
			})
		}
	}
	return resp, nil
}

// describeFilter words a filter for the audit log.
func describeFilter(f auth.Filter) string {
	text := func(s *string) string {
		if s == nil {
			return "any"
		}
		return fmt.Sprintf("%.250q", *s)
	}
	return fmt.Sprintf("%v %v on %v %v %s for %s from %s", f.Permission, f.Operation, f.Pattern, f.Type, text(f.Name), text(f.Principal), text(f.Host))
}
