package client

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
)

// ACL is an ACL as the list shows it.
type ACL struct {
	Permission string `json:"permission"`
	Principal  string `json:"principal"`
	Host       string `json:"host"`
	Operation  string `json:"operation"`
	Type       string `json:"resource_type"`
	Name       string `json:"resource_name"`
	Pattern    string `json:"pattern"`

	// Who and On are the principal and the resource's name as users type them. Resource is On with its type.
	Who      string `json:"-"`
	On       string `json:"-"`
	Resource string `json:"-"`
}

// Cells returns the permission, the principal, the host, the operation and the resource.
func (a ACL) Cells() []string { return []string{a.Permission, a.Who, a.Host, a.Operation, a.Resource} }

// ACLs lists the ACLs of the StoredPrincipals of a name, or all ACLs if of is empty.
func (s *Cluster) ACLs(ctx context.Context, of string) ([]ACL, error) {
	acls, err := s.StoredACLs(ctx, of)
	if err != nil {
		return nil, err
	}
	return ACLRows(acls), nil
}

// ACLRows returns ACLs as they are shown.
func ACLRows(acls []auth.ACL) []ACL {
	rows := []ACL{}
	for _, a := range acls {
		r := a.Resource
		row := ACL{
			Permission: a.Permission.String(), Principal: string(a.Principal), Host: a.Host,
			Operation: a.Operation.String(), Type: r.Type.String(), Name: r.Name, Pattern: r.Pattern.String(),
			Who: a.Principal.Typed(), On: r.Typed(), Resource: r.Type.String(),
		}
		if r.Type != auth.Cluster {
			row.Resource += ":" + row.On
		}
		rows = append(rows, row)
	}
	return rows
}

// StoredACLs is ACLs in the form that CreateACLs takes.
func (s *Cluster) StoredACLs(ctx context.Context, of string) (acls []auth.ACL, err error) {
	if of == "" {
		return s.describeACLs(ctx, nil)
	}

	principals, err := StoredPrincipals(of)
	if err != nil {
		return nil, err
	}
	for _, who := range principals {
		more, err := s.describeACLs(ctx, new(string(who)))
		if err != nil {
			return nil, err
		}
		acls = append(acls, more...)
	}
	return acls, nil
}

// describeACLs returns the ACLs of exactly one principal, or all if principal is nil.
func (s *Cluster) describeACLs(ctx context.Context, principal *string) (acls []auth.ACL, err error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType, req.Operation, req.PermissionType = 1, 1, 1, 1
	req.Principal = principal
	resp, err := req.RequestWith(ctx, s.Client)
	if err == nil {
		err = aclError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, err
	}

	for _, r := range resp.Resources {
		on := resourceOf(r.ResourceType, r.ResourceName, r.ResourcePatternType)
		for _, a := range r.ACLs {
			acls = append(acls, auth.ACL{Resource: on, Principal: auth.Principal(a.Principal), Host: a.Host,
				Operation: auth.Operation(a.Operation), Permission: auth.Permission(a.PermissionType)})
		}
	}
	return acls, nil
}

func resourceOf(kind kmsg.ACLResourceType, name string, pattern kmsg.ACLResourcePatternType) auth.Resource {
	return auth.Resource{Type: auth.ResourceType(kind), Name: name, Pattern: auth.Pattern(pattern)}
}

// CreateACLs adds ACLs. The error names those that were refused.
func (s *Cluster) CreateACLs(ctx context.Context, acls []auth.ACL) error {
	results, err := s.createACLs(ctx, acls...)

	errs := []error{err}
	for i, r := range results {
		if err := aclError(r.ErrorCode, r.ErrorMessage); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", acls[i], err))
		}
	}
	return errors.Join(errs...)
}

// MayChangeACLs returns the error with which the cluster would refuse this user's changes of ACLs. Kafka's API has no
// dry run for them. But a broker authorizes a request before it validates it, so this sends an ACL without a name.
func (s *Cluster) MayChangeACLs(ctx context.Context) error {
	results, err := s.createACLs(ctx, auth.ACL{
		Resource:  auth.Resource{Type: auth.Topic, Pattern: auth.Literal},
		Principal: auth.Anonymous, Host: auth.Wildcard, Operation: auth.Describe, Permission: auth.Deny,
	})
	if err != nil || len(results) == 0 || results[0].ErrorCode == kerr.InvalidRequest.Code {
		return err
	}
	return Needing(aclError(results[0].ErrorCode, results[0].ErrorMessage), OnCluster(auth.Alter))
}

func (s *Cluster) createACLs(ctx context.Context, acls ...auth.ACL) ([]kmsg.CreateACLsResponseResult, error) {
	req := kmsg.NewPtrCreateACLsRequest()
	for _, a := range acls {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceType(a.Resource.Type), ResourceName: a.Resource.Name,
			ResourcePatternType: kmsg.ACLResourcePatternType(a.Resource.Pattern),
			Principal:           string(a.Principal), Host: a.Host, Operation: kmsg.ACLOperation(a.Operation),
			PermissionType: kmsg.ACLPermissionType(a.Permission),
		})
	}

	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}
	return resp.Results, nil
}

// DeleteACLs removes the ACLs that the filters select, and returns them.
func (s *Cluster) DeleteACLs(ctx context.Context, filters []auth.Filter) (deleted []auth.ACL, err error) {
	req := kmsg.NewPtrDeleteACLsRequest()
	for _, f := range filters {
		req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter{
			ResourceType: kmsg.ACLResourceType(f.Type), ResourceName: f.Name,
			ResourcePatternType: kmsg.ACLResourcePatternType(f.Pattern), Principal: f.Principal, Host: f.Host,
			Operation: kmsg.ACLOperation(f.Operation), PermissionType: kmsg.ACLPermissionType(f.Permission),
		})
	}
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}

	for _, r := range resp.Results {
		err = errors.Join(err, aclError(r.ErrorCode, r.ErrorMessage))
		for _, a := range r.MatchingACLs {
			deleted = append(deleted, auth.ACL{
				Resource:  resourceOf(a.ResourceType, a.ResourceName, a.ResourcePatternType),
				Principal: auth.Principal(a.Principal), Host: a.Host,
				Operation: auth.Operation(a.Operation), Permission: auth.Permission(a.PermissionType),
			})
		}
	}
	return deleted, err
}

// ErrACLsOff is the error of an ACL request while authorization is turned off.
var ErrACLsOff = errors.New(
	"ACLs are off: `chronik acl mode trial` lets you write them, and logs the requests that they would deny")

func aclError(code int16, message *string) error {
	if code == kerr.SecurityDisabled.Code {
		return ErrACLsOff
	}
	return ResponseError(code, message)
}

// ResourceFlags returns the arguments that name a resource for chronik acl, or nil if it has no flag for the type.
func ResourceFlags(r auth.Resource) []string {
	switch flag := resourceTypes[r.Type].flag; {
	case flag == "":
		return nil
	case r.Type == auth.Cluster:
		return []string{flag}
	default:
		return []string{flag, r.Typed()}
	}
}
