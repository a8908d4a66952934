package client

import (
	"context"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// User is a user with a password.
type User struct {
	User       string   `json:"user"`
	Mechanisms []string `json:"mechanisms"`
	// Rotation is nil unless the user has two passwords.
	Rotation *adminapi.Rotation `json:"rotation,omitempty"`
}

// Typed returns the name as users type it.
func (u User) Typed() string { return printable.Name(u.User) }

// Users lists the users and their mechanisms, by name. With names, it lists those of them that exist.
func (s *Cluster) Users(ctx context.Context, names ...string) ([]User, error) {
	results, err := s.describeUsers(ctx, names...)
	if err != nil {
		return nil, err
	}

	rows := []User{}
	for _, r := range results {
		row := User{User: r.User}
		for _, c := range r.CredentialInfos {
			row.Mechanisms = append(row.Mechanisms, auth.Mechanism(c.Mechanism).String())
		}
		if rotation, err := adminapi.Get[adminapi.Rotation](&r.UnknownTags, adminapi.PasswordChangeTag); err == nil {
			row.Rotation = &rotation
		}
		if len(row.Mechanisms) > 0 {
			rows = append(rows, row)
		}
	}
	sortBy(rows, func(r User) string { return r.User })
	return rows, nil
}

type describedUser = kmsg.DescribeUserSCRAMCredentialsResponseResult

func (s *Cluster) describeUsers(ctx context.Context, names ...string) ([]describedUser, error) {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	req.UnknownTags.Set(adminapi.PasswordChangeTag, nil)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
	}

	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}
	return resp.Results, ResponseError(resp.ErrorCode, resp.ErrorMessage)
}

// MayChangeUser returns the error with which the cluster would refuse a change of a user's credentials. Kafka's API has
// no dry run for that. But a broker authorizes a request before it validates it, so this names an unknown mechanism.
func (s *Cluster) MayChangeUser(ctx context.Context, user string) error {
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	req.Deletions = []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: user}}

	err := s.alterUsers(ctx, req)
	if errors.Is(err, kerr.UnsupportedSaslMechanism) {
		return nil
	}
	return Needing(err, OnCluster(auth.Alter))
}

// userIterations is the number of hash iterations for the credentials of new users, the same as in
// Kafka's tools.
const userIterations = auth.MinIterations

// SetPassword creates a user, or changes a user's password, through Kafka's API. That closes no connection.
func (s *Cluster) SetPassword(ctx context.Context, user, password string) error {
	known, err := s.describeUsers(ctx, user)
	if err != nil && !Denied(err) {
		return err
	}

	// Changing one SCRAM credential deletes the other, so an existing credential is set first. A denied
	// describe request lists no credentials.
	order := []auth.Mechanism{auth.SCRAM512, auth.SCRAM256}
	for _, r := range known {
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
	known, err := s.describeUsers(ctx, names...)
	if err != nil {
		return err
	}

	var errs []error
	for _, r := range known {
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
