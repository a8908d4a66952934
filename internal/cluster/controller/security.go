package controller

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// SecurityResult is the result for one item of a request about users or ACLs. Results are in the
// order of the request.
type SecurityResult struct {
	// Index is the log index of the first image with the change.
	Index uint64
	// Deleted are the ACLs that a filter has removed. It is empty if the answer to the first
	// attempt of the request was lost.
	Deleted []auth.ACL
	Err     error
}

// ChangeUsers sets and removes credentials of users, and each change succeeds or fails independently. It may be
// called on any node.
func (c *Controller) ChangeUsers(ctx context.Context, changes []auth.UserChange) []SecurityResult {
	return c.changeUsers(ctx, changes, false)
}

// CreateFirstUsers creates the cluster's first administrators and makes them super users, unless that was done
// before: then it changes nothing. It may be called on any node, and on several nodes at once.
func (c *Controller) CreateFirstUsers(ctx context.Context, users []auth.UserChange) error {
	var errs []error
	for _, r := range c.changeUsers(ctx, users, true) {
		errs = append(errs, r.Err)
	}
	return errors.Join(errs...)
}

// EndLogin revokes a console session before it expires. It may be called on any node, while no node runs a
// release without a console.
func (c *Controller) EndLogin(ctx context.Context, id []byte, ends time.Time) error {
	ask := &controllerpb.AskChangeUsers{Changes: []*controllerpb.AskChangeUsers_Change{{EndLogin: &controllerpb.EndedLogin{Id: id, Ends: ends.Unix()}}}}
	ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_ChangeUsers{ChangeUsers: ask}}, 1)
	return securityResults(ans, err, 1)[0].Err
}

func (c *Controller) changeUsers(ctx context.Context, changes []auth.UserChange, first bool) []SecurityResult {
	ask := &controllerpb.AskChangeUsers{First: first}
	for _, ch := range changes {
		p := &controllerpb.AskChangeUsers_Change{Credential: credentialProto(ch.User, ch.Mechanism, ch.Credential), Remove: ch.Credential == nil}
		ask.Changes = append(ask.Changes, p)
	}
	ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_ChangeUsers{ChangeUsers: ask}}, len(changes))
	return securityResults(ans, err, len(changes))
}

// CreateACLs creates ACLs, each independently. Creating an ACL that already exists is not an error. It may be called
// on any node.
func (c *Controller) CreateACLs(ctx context.Context, acls []auth.ACL) []SecurityResult {
	ask := &controllerpb.AskCreateACLs{}
	for _, a := range acls {
		ask.Acls = append(ask.Acls, aclProto(a))
	}
	ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_CreateAcls{CreateAcls: ask}}, len(acls))
	return securityResults(ans, err, len(acls))
}

// DeleteACLs deletes the ACLs that the filters select. It may be called on any node.
func (c *Controller) DeleteACLs(ctx context.Context, filters []auth.Filter) []SecurityResult {
	ask := &controllerpb.AskDeleteACLs{}
	for _, f := range filters {
		ask.Filters = append(ask.Filters, &controllerpb.AskDeleteACLs_Filter{
			ResourceType: int32(f.Type), Resource: f.Name, Pattern: int32(f.Pattern), Principal: f.Principal, Host: f.Host,
			Operation: int32(f.Operation), Permission: int32(f.Permission),
		})
	}
	ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_DeleteAcls{DeleteAcls: ask}}, len(filters))
	return securityResults(ans, err, len(filters))
}

func securityResults(ans *controllerpb.Answer, err error, n int) []SecurityResult {
	out := make([]SecurityResult, n)
	for i := range out {
		if out[i].Err = err; err != nil {
			continue
		}
		out[i] = SecurityResult{Index: ans.Index, Err: fromProto(ans.Items[i].Error)}
		for _, a := range ans.Items[i].Acls {
			out[i].Deleted = append(out[i].Deleted, aclFromProto(a))
		}
	}
	return out
}

// olderNode refuses the first user, ACL or quota of a cluster while a node may run a release that does not know them:
// such a node would stop, or ignore them. Once a user, ACL or quota exists, the cluster admits no such node
// (node.Node.clusterVersion).
func (r *round) olderNode() *Error {
	if r.c.cfg.Current == nil || r.b.Users() != nil || r.b.ACLs() != nil || r.b.Quotas() != nil || r.b.HasFirstUsers() ||
		r.b.BrokerConfigs(-1)[config.AuthorizerMode] != "" {
		return nil
	}
	return r.refuseOlder("users, ACLs and quotas")
}

// refuseOlder refuses a feature that a node may not know because it runs an older release.
func (r *round) refuseOlder(what string) *Error {
	if r.c.cfg.Current == nil {
		return nil
	}
	var others []int32
	r.b.EachNode(func(n *metadata.Node) {
		if n.ID != r.c.cfg.NodeID {
			others = append(others, n.ID)
		}
	})
	slices.Sort(others)
	if older := r.c.cfg.Current(others); len(older) > 0 {
		return refuse(ErrOlderNode, "nodes %v are down, or run a release that knows no %s: start, upgrade or remove them first", older, what)
	}
	return nil
}

func (r *round) changeUsers(d *decision, ask *controllerpb.AskChangeUsers, mark metadata.RequestMark, done []byte) *controllerpb.Command {
	op := &controllerpb.ChangeUsers{First: ask.First}
	older, users, seen := r.olderNode(), r.b.Users().Len(), map[string]bool{}
	late := ask.First && r.b.HasFirstUsers()
	asked := map[credentialKey]bool{}
	for _, ch := range ask.Changes {
		asked[keyOf(ch.Credential)] = true
	}
	decide := func(i int, already bool) (*controllerpb.Item, int, *Error) {
		ch := ask.Changes[i]
		if already || late {
			return nil, 0, nil
		}
		if l := ch.EndLogin; l != nil {
			op.EndedLogins, op.Now = append(op.EndedLogins, l), clock.Expiry(r.c.cfg.Clock).Unix()
			return nil, proto.Size(l) + 12, nil
		}
		if older != nil {
			return nil, 0, older
		}
		c, err := credentialFromProto(ch.Credential, ch.Remove)
		if err != nil {
			return nil, 0, refuse(ErrInvalidRequest, "%v", err)
		}
		if ch.Remove {
			if r.b.Users().Credential(c.User, c.Mechanism) == nil {
				return nil, 0, refuse(ErrUnknownUser, "Attempt to delete a user credential that does not exist: %.128s", c.User)
			}
			op.Remove = append(op.Remove, ch.Credential)
			return nil, proto.Size(ch.Credential) + 4, nil
		}
		if growsImage(r.b.Users(), c) {
			if err := r.checkImageSize(); err != nil {
				return nil, 0, err
			}
		}
		if !r.b.Users().Has(c.User) && !seen[c.User] {
			if users >= r.c.cfg.Limits.Users {
				return nil, 0, refuse(ErrPolicy, "the cluster has %d users, which is the limit", users)
			}
			users++
			seen[c.User] = true
		}
		op.Set = append(op.Set, ch.Credential)
		size := proto.Size(ch.Credential) + 4
		for _, old := range outdated(r.b.Users(), c) {
			if !asked[keyOf(old)] {
				op.Remove = append(op.Remove, old)
				size += proto.Size(old) + 4
			}
		}
		return nil, size, nil
	}
	r.each(d, mark, done, decide)
	for ask.First && d.next < d.n { // even if the batch is full, because only one command can create first users
		r.each(d, mark, done, decide)
	}
	if len(op.Set)+len(op.Remove)+len(op.EndedLogins) == 0 {
		return nil
	}
	if r.b.Users() == nil {
		op.Secret = make([]byte, 32)
		rand.Read(op.Secret) // never fails
	}
	return &controllerpb.Command{Op: &controllerpb.Command_ChangeUsers{ChangeUsers: op}}
}

// growsImage reports whether a credential counts as an addition, which is rejected once the image has reached its
// size limit. A password change with a salt of the usual length does not count.
func growsImage(users *auth.Users, c auth.UserChange) bool {
	const usualSalt = 40
	old := users.Credential(c.User, c.Mechanism)
	return old == nil || len(c.Credential.Salt) > max(len(old.Salt), usualSalt)
}

// credentialKey identifies a credential: a user has one for each mechanism.
type credentialKey struct {
	user      string
	mechanism int32
}

func keyOf(c *controllerpb.Credential) credentialKey {
	return credentialKey{c.GetUser(), c.GetMechanism()}
}

// outdated returns the credentials of a user that a new password invalidates: those for other mechanisms, if the user
// has one for this mechanism already. Otherwise the change adds a mechanism, and the user keeps the others. Kafka
// invalidates none (ScramControlManager), so that the old password remains valid. Kafka accepts only one mechanism
// per user in a request, so tools set the two in consecutive requests, and the user then has both credentials here
// too. A request that a client sends again has the same credential, and invalidates nothing.
func outdated(users *auth.Users, c auth.UserChange) (old []*controllerpb.Credential) {
	if have := users.Credential(c.User, c.Mechanism); have == nil || have.Same(c.Credential) {
		return nil
	}
	for _, m := range users.Mechanisms(c.User) {
		if m != c.Mechanism {
			old = append(old, credentialProto(c.User, m, nil))
		}
	}
	return old
}

func (r *round) createACLs(d *decision, asked []*controllerpb.ACL, mark metadata.RequestMark, done []byte) *controllerpb.Command {
	op := &controllerpb.ChangeACLs{}
	older := r.olderNode()
	r.each(d, mark, done, func(i int, already bool) (*controllerpb.Item, int, *Error) {
		a := aclFromProto(asked[i])
		switch err := a.Check(); {
		case already:
			return nil, 0, nil
		case older != nil:
			return nil, 0, older
		case err != nil:
			return nil, 0, refuse(ErrInvalidRequest, "%v", err)
		case r.b.ACLs().Has(a):
			return nil, 0, nil
		case r.b.ACLs().Len()+len(op.Add) >= r.c.cfg.Limits.ACLs:
			return nil, 0, refuse(ErrPolicy, "the cluster has %d ACLs, which is the limit: use prefixes, or delete others first", r.c.cfg.Limits.ACLs)
		}
		if err := r.checkImageSize(); err != nil {
			return nil, 0, err
		}
		op.Add = append(op.Add, asked[i])
		return nil, proto.Size(asked[i]) + 4, nil
	})
	if len(op.Add) == 0 {
		return nil
	}
	return &controllerpb.Command{Op: &controllerpb.Command_ChangeAcls{ChangeAcls: op}}
}

func (r *round) deleteACLs(d *decision, asked []*controllerpb.AskDeleteACLs_Filter, mark metadata.RequestMark, done []byte) *controllerpb.Command {
	op := &controllerpb.ChangeACLs{}
	removed := map[auth.ACL]bool{} // filters may overlap, and the command must not outgrow the image
	r.each(d, mark, done, func(i int, already bool) (*controllerpb.Item, int, *Error) {
		item, size := &controllerpb.Item{}, 0
		if already {
			return item, 0, nil
		}
		f := asked[i]
		for _, a := range r.b.ACLs().List(auth.Filter{
			Type: auth.ResourceType(f.ResourceType), Name: f.Resource, Pattern: auth.Pattern(f.Pattern), Principal: f.Principal, Host: f.Host,
			Operation: auth.Operation(f.Operation), Permission: auth.Permission(f.Permission),
		}) {
			p := aclProto(a)
			item.Acls = append(item.Acls, p)
			if !removed[a] {
				op.Remove, removed[a] = append(op.Remove, p), true
			}
			size += proto.Size(p) + 4
		}
		return item, size, nil
	})
	if len(op.Remove) == 0 {
		return nil
	}
	return &controllerpb.Command{Op: &controllerpb.Command_ChangeAcls{ChangeAcls: op}}
}

func applyChangeUsers(b *metadata.Builder, op *controllerpb.ChangeUsers) (damage error) {
	var changes []auth.UserChange
	for i, p := range slices.Concat(op.Set, op.Remove) {
		c, err := credentialFromProto(p, i >= len(op.Set))
		if err != nil {
			return err
		}
		changes = append(changes, c)
	}
	if op.First && !b.HasFirstUsers() {
		super := b.BrokerConfigs(-1)[config.SuperUsers]
		for _, c := range changes {
			if !auth.ParseSuperUsers(super)[auth.User(c.User)] {
				super += ";" + string(auth.User(c.User))
			}
		}
		b.PutBrokerConfigs(-1, updated(b.BrokerConfigs(-1),
			&controllerpb.ConfigUpdate{Set: []*controllerpb.Config{{Name: config.SuperUsers, Value: strings.Trim(super, ";")}}}))
	}
	b.PutUsers(b.Users().With(op.Secret, changes...).WithEnded(endedFromProto(op.EndedLogins), op.Now), op.First)
	return nil
}

func applyChangeACLs(b *metadata.Builder, op *controllerpb.ChangeACLs) (damage error) {
	var lists [2][]auth.ACL
	for i, from := range [][]*controllerpb.ACL{op.Add, op.Remove} {
		for _, p := range from {
			a := aclFromProto(p)
			if err := a.Check(); err != nil {
				return err
			}
			lists[i] = append(lists[i], a)
		}
	}
	b.PutACLs(b.ACLs().With(lists[0], lists[1]))
	return nil
}

// securityProto adds the users and ACLs of an image to its encoded form.
func securityProto(img *metadata.Image, out *controllerpb.Image) {
	out.HasFirstUsers = img.HasFirstUsers
	if img.Users != nil {
		out.Secret = img.Users.Secret
		for _, l := range img.Users.Ended() {
			out.EndedLogins = append(out.EndedLogins, &controllerpb.EndedLogin{Id: []byte(l.ID), Ends: l.Ends})
		}
	}
	for _, name := range img.Users.Names() {
		for _, m := range img.Users.Mechanisms(name) {
			out.Credentials = append(out.Credentials, credentialProto(name, m, img.Users.Credential(name, m)))
		}
	}
	for _, a := range img.ACLs.List(auth.Everything) {
		out.Acls = append(out.Acls, aclProto(a))
	}
	for _, e := range img.Quotas.Entities() {
		out.Quotas = append(out.Quotas, quotaProtos(e, img.Quotas.Of(e))...)
	}
}

// securityFromProto is the reverse of securityProto.
func securityFromProto(img *metadata.Image, in *controllerpb.Image) error {
	img.HasFirstUsers = in.HasFirstUsers
	var changes []auth.UserChange
	for _, p := range in.Credentials {
		c, err := credentialFromProto(p, false)
		if err != nil {
			return err
		}
		changes = append(changes, c)
	}
	if len(changes) > 0 || len(in.Secret) > 0 {
		img.Users = img.Users.With(in.Secret, changes...).WithEnded(endedFromProto(in.EndedLogins), 0)
	}
	acls := make([]auth.ACL, len(in.Acls))
	for i, p := range in.Acls {
		acls[i] = aclFromProto(p)
		if err := acls[i].Check(); err != nil {
			return fmt.Errorf("ACL %d: %w", i, err)
		}
	}
	img.ACLs = img.ACLs.With(acls, nil)
	return quotasFromProto(img, in)
}

func endedFromProto(in []*controllerpb.EndedLogin) (out []auth.EndedLogin) {
	for _, l := range in {
		out = append(out, auth.EndedLogin{ID: string(l.GetId()), Ends: l.GetEnds()})
	}
	return out
}

func credentialProto(user string, m auth.Mechanism, c *auth.Credential) *controllerpb.Credential {
	p := &controllerpb.Credential{User: user, Mechanism: int32(m)}
	if c != nil {
		p.Salt, p.StoredKey, p.ServerKey, p.Iterations = c.Salt, c.StoredKey, c.ServerKey, int32(c.Iterations)
	}
	return p
}

// credentialFromProto returns the change that sets a credential, or that removes it.
func credentialFromProto(p *controllerpb.Credential, remove bool) (auth.UserChange, error) {
	if p == nil || int32(auth.Mechanism(p.Mechanism)) != p.Mechanism || !auth.Mechanism(p.Mechanism).Valid() {
		return auth.UserChange{}, errors.New("a credential without a known mechanism")
	}
	if err := auth.CheckUserName(p.User); err != nil {
		return auth.UserChange{}, err
	}
	c := auth.UserChange{User: p.User, Mechanism: auth.Mechanism(p.Mechanism)}
	if remove {
		return c, nil
	}
	c.Credential = &auth.Credential{Salt: p.Salt, StoredKey: p.StoredKey, ServerKey: p.ServerKey, Iterations: int(p.Iterations)}
	return c, c.Credential.Valid(c.Mechanism)
}

func aclProto(a auth.ACL) *controllerpb.ACL {
	return &controllerpb.ACL{
		ResourceType: int32(a.Resource.Type), Resource: a.Resource.Name, Pattern: int32(a.Resource.Pattern), Principal: string(a.Principal), Host: a.Host,
		Operation: int32(a.Operation), Permission: int32(a.Permission),
	}
}

func aclFromProto(p *controllerpb.ACL) auth.ACL {
	return auth.ACL{
		Resource:  auth.Resource{Type: auth.ResourceType(p.ResourceType), Name: p.Resource, Pattern: auth.Pattern(p.Pattern)},
		Principal: auth.Principal(p.Principal), Host: p.Host, Operation: auth.Operation(p.Operation), Permission: auth.Permission(p.Permission),
	}
}
