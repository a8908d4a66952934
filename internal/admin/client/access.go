package client

import (
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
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
	// Resource has type and name as users write them.
	Resource string `json:"-"`
}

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
		res := a.Resource
		shown := strings.ReplaceAll(res.String(), " ", ":")
		if res.Type == auth.Cluster {
			shown = "Cluster"
		}
		rows = append(rows, ACL{a.Permission.String(), string(a.Principal), a.Host, a.Operation.String(), res.Type.String(),
			res.Name, res.Pattern.String(), shown})
	}
	return rows
}

// StoredACLs is ACLs in the form that CreateACLs takes.
func (s *Cluster) StoredACLs(ctx context.Context, of string) (acls []auth.ACL, err error) {
	if of == "" {
		return s.describeACLs(ctx, nil)
	}
	for _, who := range StoredPrincipals(of) {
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
		err = ACLError(ResponseError(resp.ErrorCode, resp.ErrorMessage), resp.ErrorCode)
	}
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		res := auth.Resource{Type: auth.ResourceType(r.ResourceType), Name: r.ResourceName, Pattern: auth.Pattern(r.ResourcePatternType)}
		for _, a := range r.ACLs {
			acls = append(acls, auth.ACL{Resource: res, Principal: auth.Principal(a.Principal), Host: a.Host,
				Operation: auth.Operation(a.Operation), Permission: auth.Permission(a.PermissionType)})
		}
	}
	return acls, nil
}

// DeleteACLs removes exactly these ACLs.
func (s *Cluster) DeleteACLs(ctx context.Context, acls []auth.ACL) error {
	req := kmsg.NewPtrDeleteACLsRequest()
	for _, a := range acls {
		req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter{
			ResourceType: kmsg.ACLResourceType(a.Resource.Type), ResourceName: &a.Resource.Name,
			ResourcePatternType: kmsg.ACLResourcePatternType(a.Resource.Pattern), Principal: new(string(a.Principal)), Host: &a.Host,
			Operation: kmsg.ACLOperation(a.Operation), PermissionType: kmsg.ACLPermissionType(a.Permission),
		})
	}
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return err
	}
	var errs []error
	for _, r := range resp.Results {
		errs = append(errs, ACLError(ResponseError(r.ErrorCode, r.ErrorMessage), r.ErrorCode))
	}
	return errors.Join(errs...)
}

// ErrACLsOff is the error of an ACL request while authorization is turned off.
var ErrACLsOff = errors.New("ACLs are off: `chronik acl mode trial` lets you write them, and logs the requests that they would deny")

// errACLsOff is Kafka's error code SECURITY_DISABLED, which brokers return while authorization is turned off.
const errACLsOff = 54

// ACLError adds a suggested action if the error says that ACLs are off.
func ACLError(err error, code int16) error {
	if code == errACLsOff {
		return ErrACLsOff
	}
	return err
}

type User struct {
	User       string   `json:"user"`
	Mechanisms []string `json:"mechanisms"`
}

// Users lists the users and their mechanisms, by name.
func (s *Cluster) Users(ctx context.Context) ([]User, error) {
	resp, err := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest().RequestWith(ctx, s.Client)
	if err == nil {
		err = ResponseError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return nil, err
	}
	rows := []User{}
	for _, r := range resp.Results {
		row := User{User: r.User, Mechanisms: []string{}}
		for _, c := range r.CredentialInfos {
			row.Mechanisms = append(row.Mechanisms, auth.Mechanism(c.Mechanism).String())
		}
		rows = append(rows, row)
	}
	sortBy(rows, func(r User) string { return r.User })
	return rows, nil
}

// CreateACLs adds ACLs. The error names those that were refused.
func (s *Cluster) CreateACLs(ctx context.Context, acls []auth.ACL) error {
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
		return err
	}
	var errs []error
	for i, r := range resp.Results {
		if err := ACLError(ResponseError(r.ErrorCode, r.ErrorMessage), r.ErrorCode); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", acls[i], err))
		}
	}
	return errors.Join(errs...)
}

// userIterations is the number of hash iterations for the credentials of new users, the same as in
// Kafka's tools.
const userIterations = auth.MinIterations

// SetPassword creates a user, or changes a user's password.
func (s *Cluster) SetPassword(ctx context.Context, user, password string) error {
	known := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	known.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: user}}
	resp, err := known.RequestWith(ctx, s.Client)
	if err != nil {
		return err
	}
	// Changing one SCRAM credential deletes the other, so an existing credential is set first. A denied
	// describe request lists no credentials.
	order := []auth.Mechanism{auth.SCRAM512, auth.SCRAM256}
	for _, r := range resp.Results {
		if len(r.CredentialInfos) == 1 && auth.Mechanism(r.CredentialInfos[0].Mechanism) == auth.SCRAM256 {
			order = []auth.Mechanism{auth.SCRAM256, auth.SCRAM512}
		}
	}
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	// One request can change only one credential of a user. Both mechanisms are set, because some clients do not
	// support the stronger one.
	for _, m := range order {
		u, err := salted(user, password, m)
		if err != nil {
			return err
		}
		req.Upsertions = []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{u}
		if err := s.alterUsers(ctx, req); err != nil {
			return err
		}
	}
	return nil
}

// DeleteUsers deletes users with all their credentials.
func (s *Cluster) DeleteUsers(ctx context.Context, names []string) error {
	known := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	for _, n := range names {
		known.Users = append(known.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: n})
	}
	resp, err := known.RequestWith(ctx, s.Client)
	if err == nil {
		err = ResponseError(resp.ErrorCode, resp.ErrorMessage)
	}
	if err != nil {
		return err
	}
	var errs []error
	for _, r := range resp.Results {
		if err := ResponseError(r.ErrorCode, r.ErrorMessage); err != nil {
			errs = append(errs, fmt.Errorf("user %s: %w", printable.Line(r.User), err))
		}
		for _, c := range r.CredentialInfos {
			req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
			req.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: r.User, Mechanism: c.Mechanism}}
			errs = append(errs, s.alterUsers(ctx, req))
		}
	}
	return errors.Join(errs...)
}

// salted returns the request entry that sets a password. The entry holds a salted hash, not the password itself.
func salted(user, password string, m auth.Mechanism) (kmsg.AlterUserSCRAMCredentialsRequestUpsertion, error) {
	u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
	u.Name, u.Mechanism, u.Iterations, u.Salt = user, int8(m), userIterations, make([]byte, auth.SaltBytes)
	rand.Read(u.Salt) // never fails
	var err error
	u.SaltedPassword, err = saltPassword(m, password, u.Salt, userIterations)
	return u, err
}

// saltPassword returns the SaltedPassword of RFC 5802.
func saltPassword(m auth.Mechanism, password string, salt []byte, iterations int) ([]byte, error) {
	if m == auth.SCRAM512 {
		return pbkdf2.Key(sha512.New, password, salt, iterations, sha512.Size)
	}
	return pbkdf2.Key(sha256.New, password, salt, iterations, sha256.Size)
}

func (s *Cluster) alterUsers(ctx context.Context, req *kmsg.AlterUserSCRAMCredentialsRequest) error {
	req.UnknownTags.Set(adminapi.SuperOnlyTag, nil)
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return err
	}
	var errs []error
	for _, r := range resp.Results {
		if err := changeError(r.ErrorCode, r.ErrorMessage, &r.UnknownTags); err != nil {
			errs = append(errs, fmt.Errorf("user %s: %w", printable.Line(r.User), err))
		}
	}
	return errors.Join(errs...)
}
