package broker

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DescribeUserScramCredentials (key 50), 0. KIP-554.
//
// The answer says by which mechanisms users can authenticate, and nothing of their passwords. A request without names
// lists all users. Chronik's own tools also use this API to check whether a password matches the stored credential
// (adminapi.PasswordTag).

func init() {
	serve(api{
		key: 50, min: 0, max: 0, handle: handleDescribeUserSCRAMCredentials,
		access: []need{{auth.Describe, auth.Cluster}},
		audit:  audit.ReadOnly,
	})
}

func handleDescribeUserSCRAMCredentials(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DescribeUserSCRAMCredentialsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeUserSCRAMCredentialsResponse)
	if !asksAboutItself(rc, req) {
		if err := b.authorizer.mayCluster(rc, auth.Describe); err != nil {
			resp.ErrorCode, resp.ErrorMessage = b.env.Refusal(rc, err)
			return resp, nil
		}
	}
	resp.ErrorMessage = kmsg.StringPtr("") // empty instead of null, as in Kafka
	users, times := b.guard.Users(), map[string]int{}
	for i := range req.Users {
		times[req.Users[i].Name]++
	}
	names, size := maps.Keys(times), int64(0)
	if len(times) == 0 {
		names = users.Unsorted()
	}
	for name := range names {
		size += int64(itemBytes + len(name))
	}
	if err := b.env.ReserveAnswer(ctx, rc, size); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(names) {
		out := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
		out.User = name
		switch {
		case times[name] > 1:
			out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc,
				request.Coded(kerr.DuplicateResource,
					"Cannot describe SCRAM credentials for the same user twice in a single request: "+name))
		case !users.Has(name):
			out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, request.Coded(kerr.ResourceNotFound, "Attempt to describe a user credential that does not exist: "+name))
		default:
			for _, m := range users.Mechanisms(name) {
				out.CredentialInfos = append(out.CredentialInfos, kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{
					Mechanism: int8(m), Iterations: int32(users.Credential(name, m).Iterations),
				})
			}
			if until, running := users.Rotation(name); running && adminapi.Has(&req.UnknownTags, adminapi.PasswordChangeTag) {
				adminapi.Put(&out.UnknownTags, adminapi.PasswordChangeTag, adminapi.Rotation{Until: until})
			}
		}
		resp.Results = append(resp.Results, out)
	}
	b.comparePassword(ctx, rc, req, &resp.UnknownTags)
	return resp, nil
}

// asksAboutItself reports whether one of Chronik's tools asks only about the user whose password it has used. That needs no
// permission.
func asksAboutItself(rc *request.Context, req *kmsg.DescribeUserSCRAMCredentialsRequest) bool {
	tagged := adminapi.Has(&req.UnknownTags, adminapi.PasswordTag) || adminapi.Has(&req.UnknownTags, adminapi.PasswordChangeTag)
	return tagged && len(req.Users) == 1 && isOwnUser(rc, req.Users[0].Name)
}

// comparePassword answers a PasswordQuery. Such queries could serve to guess a password, so they are answered only for
// clients that may change that password, and mismatches are written to the audit log.
func (b *Broker) comparePassword(ctx context.Context, rc *request.Context, req *kmsg.DescribeUserSCRAMCredentialsRequest, answer *kmsg.Tags) {
	query, err := adminapi.Get[adminapi.PasswordQuery](&req.UnknownTags, adminapi.PasswordTag)
	if err != nil || len(req.Users) != 1 || rc.Who == nil {
		return
	}
	name := req.Users[0].Name
	ownSalts := len(query.StoredKeys) == 0 && isOwnUser(rc, name)
	if !ownSalts && b.authorizer.mayChangeUsers(ctx, rc)(name) != nil {
		return
	}
	users := b.guard.Users()
	var all []adminapi.PasswordStatus
	for _, m := range users.Mechanisms(name) {
		c := users.Credential(name, m)
		matches := users.HasStoredKey(name, m, query.StoredKeys[int8(m)])
		all = append(all, adminapi.PasswordStatus{Mechanism: int8(m), Salt: c.Salt, Iterations: c.Iterations, Matches: matches})
	}
	if len(query.StoredKeys) > 0 && slices.ContainsFunc(all, func(s adminapi.PasswordStatus) bool { return !s.Matches }) {
		attempt := auth.Attempt{Principal: auth.User(name), Host: rc.Who.Host, Resource: auth.Cluster.String(), Name: auth.ClusterName}
		b.cfg.Audit.LoginRefused(attempt, string(rc.Who.Principal)+" has compared a password that differs, as chronik apply does")
	}
	adminapi.Put(answer, adminapi.PasswordTag, all)
}
