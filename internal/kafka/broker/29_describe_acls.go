package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DescribeAcls (key 29), 1–3. KIP-140, KIP-290.
//
// v1  pattern types
// v2  flexible
// v3  user resources
//
// While ACLs are off the answer is SECURITY_DISABLED, as in Kafka without an authorizer. Consoles
// and MirrorMaker send this request when they start, and understand the answer.

func init() {
	serve(api{
		key: 29, min: 1, max: 3, handle: handleDescribeACLs,
		access: []need{{auth.Describe, auth.Cluster}},
		audit:  audit.ReadOnly,
	})
}

// aclBytes is the memory of an ACL in an answer, decoded and encoded, without its names.
const aclBytes = 100

func handleDescribeACLs(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DescribeACLsRequest)
	if !knownACL(int8(req.ResourceType), int8(req.ResourcePatternType), int8(req.Operation), int8(req.PermissionType)) {
		return nil, errUnknownACL
	}
	resp := req.ResponseKind().(*kmsg.DescribeACLsResponse)
	var err error
	if rc.Policy == nil {
		err = request.Coded(kerr.SecurityDisabled, "No Authorizer is configured on the broker")
	} else {
		err = b.authorizer.mayCluster(rc, auth.Describe)
	}
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, err)
		return resp, nil
	}
	resp.ErrorMessage = kmsg.StringPtr("") // empty instead of null, as in Kafka
	acls, filter := b.env.Cluster.Image().ACLs, auth.Filter{
		Type: auth.ResourceType(req.ResourceType), Name: req.ResourceName, Pattern: auth.Pattern(req.ResourcePatternType),
		Principal: req.Principal, Host: req.Host, Operation: auth.Operation(req.Operation), Permission: auth.Permission(req.PermissionType),
	}
	size := int64(0)
	for a := range acls.Unsorted(filter) {
		size += aclBytes + int64(len(a.Principal)+len(a.Resource.Name))
	}
	if err := b.env.ReserveAnswer(ctx, rc, size); err != nil {
		return nil, err
	}
	resp.Resources = []kmsg.DescribeACLsResponseResource{}
	last := auth.Resource{}
	for _, a := range acls.List(filter) { // sorted by resource
		if a.Resource != last {
			last = a.Resource
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{
				ResourceType: kmsg.ACLResourceType(last.Type), ResourceName: last.Name, ResourcePatternType: kmsg.ACLResourcePatternType(last.Pattern),
			})
		}
		of := &resp.Resources[len(resp.Resources)-1]
		of.ACLs = append(of.ACLs, kmsg.DescribeACLsResponseResourceACL{
			Principal: string(a.Principal), Host: a.Host, Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission),
		})
	}
	return resp, nil
}
