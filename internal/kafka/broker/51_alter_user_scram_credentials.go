package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// AlterUserScramCredentials (key 51), 0. KIP-554.
//
// The request carries salted passwords. A salted password is as sensitive as the password, so this node derives a
// credential from it, and passes on nothing else. The answer comes when all live nodes know the change. A user whose
// last credential is deleted is gone, and its connections are closed. A new credential closes none, because operators set
// the same password again and again. During a rotation it is rejected, unless the user has it already.
//
// Unlike in Kafka, a credential that replaces another deletes the user's credential for the other
// mechanism, which has the old password.

func init() {
	serve(api{
		key: 51, min: 0, max: 0, handle: handleAlterUserSCRAMCredentials,
		access: []need{{auth.Alter, auth.Cluster}},
		audit:  audit.Logs(audit.CredentialChanged),
	})
}

var errLastSuperUser = request.Coded(kerr.InvalidRequest, "You are the last super user with a password, so nobody might be "+
	"left to manage the cluster. Let another super user delete you.")

func handleAlterUserSCRAMCredentials(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.AlterUserSCRAMCredentialsRequest)
	resp := req.ResponseKind().(*kmsg.AlterUserSCRAMCredentialsResponse)
	refused := b.authorizer.mayChangeUsers(ctx, rc)
	times, order := map[string]int{}, []string{}
	changes, errs := map[string]auth.UserChange{}, map[string]error{}
	add := func(name string, change auth.UserChange, err error) {
		if times[name]++; times[name] == 1 {
			order = append(order, name)
		}
		if errs[name] != nil {
			return // As in Kafka, a user's first error stands.
		}
		changes[name], errs[name] = change, err
		if times[name] > 1 {
			errs[name] = request.Coded(kerr.DuplicateResource, "A user credential cannot be altered twice in the same request")
		}
		if denied := refused(name); denied != nil {
			errs[name] = denied
		}
	}
	for i := range req.Deletions {
		d := &req.Deletions[i]
		add(d.Name, auth.UserChange{User: d.Name, Mechanism: auth.Mechanism(d.Mechanism)}, checkUser(d.Name, d.Mechanism))
	}
	for i := range req.Upsertions {
		u := &req.Upsertions[i]
		change, err := newCredential(u)
		add(u.Name, change, err)
	}
	var ask []auth.UserChange
	for _, name := range order {
		if errs[name] == nil {
			ask = append(ask, changes[name])
		}
	}
	if b.authorizer.deletesLastSuperUser(rc, ask) {
		self := rc.Who.Principal.Name()
		errs[self] = errLastSuperUser
		ask = slices.DeleteFunc(ask, func(c auth.UserChange) bool { return c.User == self })
	}
	if len(ask) > 0 {
		log := b.changesOf(rc)
		defer log.end()
		log.announceList("users", namesOf(ask, func(c auth.UserChange) string { return c.User }))

		before := b.env.Cluster.Image().Users
		results := b.propagation.changeSecurity(ctx, func(ctx context.Context) []controller.SecurityResult { return b.env.Controller.ChangeUsers(ctx, ask) })
		for i, c := range ask {
			log.failure(results[i].Err, "user", c.User)
			if errs[c.User] = results[i].Err; results[i].Err == nil {
				// The controller deletes the user's other credentials if the change replaces a credential, and keeps
				// them if it adds one.
				others := slices.DeleteFunc(b.env.Cluster.Image().Users.Mechanisms(c.User), func(m auth.Mechanism) bool { return m == c.Mechanism })
				log.Info(audit.CredentialChanged, "user", c.User, "mechanism", c.Mechanism, "deleted", c.Credential == nil, "unchanged", others)
				for _, m := range before.Mechanisms(c.User) {
					if c.Credential != nil && m != c.Mechanism && !slices.Contains(others, m) {
						log.Also("a new password has deleted the user's credential for the other mechanism", "user", c.User, "mechanism", m)
					}
				}
			}
		}
	}
	for _, name := range order {
		out := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		out.User = name
		out.ErrorCode, out.ErrorMessage = b.env.Refusal(rc, errs[name])
		tagSuperOnly(&req.UnknownTags, &out.UnknownTags, errs[name])
		resp.Results = append(resp.Results, out)
	}
	return resp, nil
}

func checkUser(name string, mechanism int8) error {
	switch err := auth.CheckUserName(name); {
	case name == "":
		return request.Coded(kerr.UnacceptableCredential, "Username must not be empty")
	case err != nil:
		return request.Coded(kerr.UnacceptableCredential, err.Error())
	case !auth.Mechanism(mechanism).Valid():
		return request.Coded(kerr.UnsupportedSaslMechanism, "Unknown SCRAM mechanism")
	}
	return nil
}

// newCredential derives a credential from a salted password.
func newCredential(u *kmsg.AlterUserSCRAMCredentialsRequestUpsertion) (auth.UserChange, error) {
	m := auth.Mechanism(u.Mechanism)
	c := auth.UserChange{User: u.Name, Mechanism: m}
	if err := checkUser(u.Name, u.Mechanism); err != nil {
		return c, err
	}
	switch {
	case u.Iterations < auth.MinIterations:
		return c, request.Coded(kerr.UnacceptableCredential, "Too few iterations")
	case u.Iterations > auth.MaxIterations:
		return c, request.Coded(kerr.UnacceptableCredential, "Too many iterations")
	}
	c.Credential = auth.FromSalted(m, u.Salt, u.SaltedPassword, int(u.Iterations))
	if err := c.Credential.Valid(m); err != nil {
		return c, request.Coded(kerr.UnacceptableCredential, err.Error())
	}
	return c, nil
}
