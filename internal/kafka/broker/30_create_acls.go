package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// CreateAcls (key 30), 1–3. KIP-140, KIP-290.
//
// v1  pattern types
// v2  flexible
// v3  user resources
//
// While ACLs are off every ACL is refused with SECURITY_DISABLED, as in Kafka without an
// authorizer. The answer comes when all live nodes know the ACLs.

func init() {
	serve(api{
		key: 30, min: 1, max: 3, handle: handleCreateACLs,
		access: []need{{auth.Alter, auth.Cluster}},
		audit:  audit.Logs(audit.ACLCreated),
	})
}

func handleCreateACLs(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.CreateACLsRequest)
	resp := req.ResponseKind().(*kmsg.CreateACLsResponse)
	resp.Results = make([]kmsg.CreateACLsResponseResult, len(req.Creations))
	denied := b.authorizer.mayChangeACLs(rc)
	var ask []auth.ACL
	var at []int // the index in resp.Results of each ACL in ask
	for i := range req.Creations {
		c := &req.Creations[i]
		if !knownACL(int8(c.ResourceType), int8(c.ResourcePatternType), int8(c.Operation), int8(c.PermissionType)) {
			return nil, errUnknownACL
		}
		a := auth.ACL{
			Resource:  auth.Resource{Type: auth.ResourceType(c.ResourceType), Name: c.ResourceName, Pattern: auth.Pattern(c.ResourcePatternType)},
			Principal: auth.Principal(c.Principal), Host: c.Host, Operation: auth.Operation(c.Operation), Permission: auth.Permission(c.PermissionType),
		}
		err := denied
		if err == nil {
			if bad := a.Check(); bad != nil {
				err = request.Coded(kerr.InvalidRequest, bad.Error())
			}
		}
		if err != nil {
			resp.Results[i].ErrorCode, resp.Results[i].ErrorMessage = b.env.Refusal(rc, err)
			continue
		}
		ask, at = append(ask, a), append(at, i)
	}
	if len(ask) == 0 {
		return resp, nil
	}

	log := b.changesOf(rc)
	defer log.end()
	log.announceList("acls", namesOf(ask, auth.ACL.String))

	results := b.propagation.changeSecurity(ctx, func(ctx context.Context) []controller.SecurityResult { return b.env.Controller.CreateACLs(ctx, ask) })
	for i, slot := range at {
		out := &resp.Results[slot]
		log.failure(results[i].Err, "acl", ask[i].String())
		if out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, results[i].Err); results[i].Err == nil {
			log.Info(audit.ACLCreated, "acl", ask[i])
		}
	}
	return resp, nil
}
