package controller

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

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
	change := &controllerpb.AskChangeUsers_Change{EndLogin: &controllerpb.EndedLogin{Id: id, Ends: ends.Unix()}}
	ask := &controllerpb.AskChangeUsers{Changes: []*controllerpb.AskChangeUsers_Change{change}}
	return c.askOne(ctx, &controllerpb.Ask{What: &controllerpb.Ask_ChangeUsers{ChangeUsers: ask}})
}

func (c *Controller) changeUsers(ctx context.Context, changes []auth.UserChange, first bool) []SecurityResult {
	ask := &controllerpb.AskChangeUsers{First: first}
	for _, ch := range changes {
		ask.Changes = append(ask.Changes, &controllerpb.AskChangeUsers_Change{
			Credential: credentialProto(ch.User, ch.Mechanism, ch.Credential),
			Remove:     ch.Credential == nil,
		})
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
			ResourceType: int32(f.Type),
			Resource:     f.Name,
			Pattern:      int32(f.Pattern),
			Principal:    f.Principal,
			Host:         f.Host,
			Operation:    int32(f.Operation),
			Permission:   int32(f.Permission),
		})
	}

	ans, err := c.ask(ctx, &controllerpb.Ask{What: &controllerpb.Ask_DeleteAcls{DeleteAcls: ask}}, len(filters))
	return securityResults(ans, err, len(filters))
}

// securityResults returns the results for the n items of a request, from its answer or its error.
func securityResults(ans *controllerpb.Answer, err error, n int) []SecurityResult {
	out := make([]SecurityResult, n)
	for i := range out {
		if err != nil {
			out[i].Err = err
			continue
		}
		out[i] = SecurityResult{Index: ans.Index, Err: fromProto(ans.Items[i].Error)}
		for _, a := range ans.Items[i].Acls {
			out[i].Deleted = append(out[i].Deleted, aclFromProto(a))
		}
	}
	return out
}

func (r *round) changeUsers(d *decision, ask *controllerpb.AskChangeUsers, marks itemMarks) *controllerpb.Command {
	const secretBytes = 32

	op := &controllerpb.ChangeUsers{First: ask.First}
	changes := &userChanges{
		round:     r,
		op:        op,
		requested: map[credentialKey]bool{},
		added:     map[string]bool{},
	}
	for _, ch := range ask.Changes {
		changes.requested[keyOf(ch.Credential)] = true
	}

	firstUsersExist := ask.First && r.builder.HasFirstUsers()
	decide := func(i int, alreadyDone bool) (*controllerpb.Item, int, *Error) {
		if alreadyDone || firstUsersExist {
			return nil, 0, nil
		}
		bytes, err := changes.decide(ask.Changes[i])
		return nil, bytes, err
	}
	r.decideItems(d, marks, decide)
	// Only one command can create the first users, so it takes all of them, even if the batch is full.
	for ask.First && d.next < d.items {
		r.decideItems(d, marks, decide)
	}

	if len(op.Set)+len(op.Remove)+len(op.EndedLogins) == 0 {
		return nil
	}
	if r.builder.Users() == nil {
		op.Secret = make([]byte, secretBytes)
		rand.Read(op.Secret) // It never fails.
	}
	return &controllerpb.Command{Op: &controllerpb.Command_ChangeUsers{ChangeUsers: op}}
}

// userChanges builds the command for one request to change users.
type userChanges struct {
	round     *round
	op        *controllerpb.ChangeUsers
	requested map[credentialKey]bool // the credentials that the request names
	added     map[string]bool        // the users that op creates
}

// decide adds one change to the command, and returns by how many bytes the command grows.
func (u *userChanges) decide(ch *controllerpb.AskChangeUsers_Change) (bytes int, rejection *Error) {
	if login := ch.EndLogin; login != nil {
		const timestampBytes = 8
		u.op.EndedLogins = append(u.op.EndedLogins, login)
		u.op.Now = clock.Expiry(u.round.cfg.Clock).Unix()
		return encodedSize(login) + timestampBytes, nil
	}

	if ch.Password != nil {
		return u.changePassword(ch.Password)
	}

	change, err := credentialFromProto(ch.Credential, ch.Remove)
	if err != nil {
		return 0, reject(ErrInvalidRequest, "%v", err)
	}
	if !ch.Remove {
		return u.set(change, ch.Credential)
	}

	if u.round.builder.Users().Credential(change.User, change.Mechanism) == nil {
		return 0, reject(ErrUnknownUser, "Attempt to delete a user credential that does not exist: %.128s", change.User)
	}
	u.op.Remove = append(u.op.Remove, ch.Credential)
	return encodedSize(ch.Credential), nil
}

// set adds a credential to the command. It also removes the credentials that the new one invalidates, unless the
// request names them.
func (u *userChanges) set(change auth.UserChange, encoded *controllerpb.Credential) (bytes int, rejection *Error) {
	if _, rotating := u.users().Rotation(change.User); rotating {
		return 0, u.checkUnchanged(change)
	}
	if err := u.checkLimits(change); err != nil {
		return 0, err
	}

	u.op.Set = append(u.op.Set, encoded)
	bytes = encodedSize(encoded)
	for _, old := range invalidatedCredentials(u.round.builder.Users(), change) {
		if !u.requested[keyOf(old)] {
			u.op.Remove = append(u.op.Remove, old)
			bytes += encodedSize(old)
		}
	}
	return bytes, nil
}

// checkLimits rejects a credential for which the image has no room, and counts its user if that is new.
func (u *userChanges) checkLimits(change auth.UserChange) *Error {
	users := u.round.builder.Users()
	if growsImage(users, change) {
		if err := u.round.checkImageSize(); err != nil {
			return err
		}
	}

	if !users.Has(change.User) && !u.added[change.User] {
		if count := users.Len() + len(u.added); count >= u.round.cfg.Limits.Users {
			return reject(ErrPolicy, "the cluster has %d users, which is the limit", count)
		}
		u.added[change.User] = true
	}
	return nil
}

// growsImage reports whether a credential counts as an addition, which is rejected once the image has reached its
// size limit. A password change with a salt of the usual length does not count.
func growsImage(users *auth.Users, c auth.UserChange) bool {
	const usualSalt = 40
	old := users.Credential(c.User, c.Mechanism)
	return old == nil || len(c.Credential.Salt) > max(len(old.Salt), usualSalt) || c.Credential.Old != nil && old.Old == nil
}

// credentialKey identifies a credential: a user has one for each mechanism.
type credentialKey struct {
	user      string
	mechanism int32
}

func keyOf(c *controllerpb.Credential) credentialKey {
	return credentialKey{c.GetUser(), c.GetMechanism()}
}

// invalidatedCredentials returns the credentials of a user that a new password invalidates. If the user has a
// credential for this mechanism already, they are those for the other mechanisms. Otherwise the change adds a
// mechanism, and the user keeps the others.
//
// Kafka invalidates none (ScramControlManager), so that the old password remains valid. Kafka accepts only one
// mechanism per user in a request, so tools set the two in consecutive requests, and the user then has both credentials
// here too. A request that a client sends again has the same credential, and invalidates nothing.
func invalidatedCredentials(users *auth.Users, c auth.UserChange) (old []*controllerpb.Credential) {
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

func (r *round) createACLs(d *decision, asked []*controllerpb.ACL, marks itemMarks) *controllerpb.Command {
	op := &controllerpb.ChangeACLs{}
	r.decideItems(d, marks, func(i int, alreadyDone bool) (*controllerpb.Item, int, *Error) {
		if alreadyDone {
			return nil, 0, nil
		}

		acl := aclFromProto(asked[i])
		if err := acl.Check(); err != nil {
			return nil, 0, reject(ErrInvalidRequest, "%v", err)
		}
		if r.builder.ACLs().Has(acl) {
			return nil, 0, nil
		}
		if limit := r.cfg.Limits.ACLs; r.builder.ACLs().Len()+len(op.Add) >= limit {
			return nil, 0, reject(ErrPolicy,
				"the cluster has %d ACLs, which is the limit: use prefixes, or delete others first", limit)
		}
		if err := r.checkImageSize(); err != nil {
			return nil, 0, err
		}

		op.Add = append(op.Add, asked[i])
		return nil, encodedSize(asked[i]), nil
	})

	if len(op.Add) == 0 {
		return nil
	}
	return &controllerpb.Command{Op: &controllerpb.Command_ChangeAcls{ChangeAcls: op}}
}

func (r *round) deleteACLs(d *decision, asked []*controllerpb.AskDeleteACLs_Filter, marks itemMarks) *controllerpb.Command {
	op := &controllerpb.ChangeACLs{}
	removed := map[auth.ACL]bool{} // Filters may overlap, and the command must not outgrow the image.
	r.decideItems(d, marks, func(i int, alreadyDone bool) (*controllerpb.Item, int, *Error) {
		if alreadyDone {
			return nil, 0, nil
		}

		item := &controllerpb.Item{}
		bytes := 0
		filter := filterFromProto(asked[i])
		r.work += r.builder.ACLs().Cost(filter)
		for _, acl := range r.builder.ACLs().List(filter) {
			encoded := aclProto(acl)
			item.Acls = append(item.Acls, encoded)
			bytes += encodedSize(encoded)
			if !removed[acl] {
				removed[acl] = true
				op.Remove = append(op.Remove, encoded)
			}
		}
		return item, bytes, nil
	})

	if len(op.Remove) == 0 {
		return nil
	}
	return &controllerpb.Command{Op: &controllerpb.Command_ChangeAcls{ChangeAcls: op}}
}

func applyChangeUsers(b *metadata.Builder, op *controllerpb.ChangeUsers) (corruption error) {
	var changes []auth.UserChange
	for i, credential := range slices.Concat(op.Set, op.Remove) {
		remove := i >= len(op.Set)
		change, err := credentialFromProto(credential, remove)
		if err != nil {
			return err
		}
		changes = append(changes, change)
	}

	if op.First && !b.HasFirstUsers() {
		addSuperUsers(b, changes)
	}
	users := b.Users().With(op.Secret, changes...).WithEnded(endedFromProto(op.EndedLogins), op.Now)
	b.PutUsers(users.WithNewAccounts(op.NewPasswords...), op.First)
	return nil
}

// addSuperUsers adds the users of changes to the cluster-wide config that lists the super users.
func addSuperUsers(b *metadata.Builder, changes []auth.UserChange) {
	configs := b.BrokerConfigs(allBrokers)
	list := configs[config.SuperUsers]
	for _, change := range changes {
		principal := auth.User(change.User)
		if !auth.ParseSuperUsers(list)[principal] {
			list += ";" + string(principal)
		}
	}

	set := []*controllerpb.Config{{Name: config.SuperUsers, Value: strings.Trim(list, ";")}}
	b.PutBrokerConfigs(allBrokers, updatedConfigs(configs, &controllerpb.ConfigUpdate{Set: set}))
}

func applyChangeACLs(b *metadata.Builder, op *controllerpb.ChangeACLs) (corruption error) {
	add, err := validACLs(op.Add)
	if err != nil {
		return err
	}
	remove, err := validACLs(op.Remove)
	if err != nil {
		return err
	}

	b.PutACLs(b.ACLs().With(add, remove))
	return nil
}

// validACLs decodes ACLs, and fails if one of them is invalid.
func validACLs(in []*controllerpb.ACL) ([]auth.ACL, error) {
	var out []auth.ACL
	for _, encoded := range in {
		acl := aclFromProto(encoded)
		if err := acl.Check(); err != nil {
			return nil, err
		}
		out = append(out, acl)
	}
	return out, nil
}

// securityProto adds the users, ACLs and quotas of an image to its encoded form.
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
		p.Salt = c.Salt
		p.StoredKey = c.StoredKey
		p.ServerKey = c.ServerKey
		p.Iterations = int32(c.Iterations)
		p.Old = oldPasswordProto(c.Old)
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
	c.Credential.Old = oldPasswordFromProto(p.Old)
	return c, c.Credential.Valid(c.Mechanism)
}

func aclProto(a auth.ACL) *controllerpb.ACL {
	return &controllerpb.ACL{
		ResourceType: int32(a.Resource.Type),
		Resource:     a.Resource.Name,
		Pattern:      int32(a.Resource.Pattern),
		Principal:    string(a.Principal),
		Host:         a.Host,
		Operation:    int32(a.Operation),
		Permission:   int32(a.Permission),
	}
}

func aclFromProto(p *controllerpb.ACL) auth.ACL {
	return auth.ACL{
		Resource:   auth.Resource{Type: auth.ResourceType(p.ResourceType), Name: p.Resource, Pattern: auth.Pattern(p.Pattern)},
		Principal:  auth.Principal(p.Principal),
		Host:       p.Host,
		Operation:  auth.Operation(p.Operation),
		Permission: auth.Permission(p.Permission),
	}
}

func filterFromProto(f *controllerpb.AskDeleteACLs_Filter) auth.Filter {
	return auth.Filter{
		Type:       auth.ResourceType(f.ResourceType),
		Name:       f.Resource,
		Pattern:    auth.Pattern(f.Pattern),
		Principal:  f.Principal,
		Host:       f.Host,
		Operation:  auth.Operation(f.Operation),
		Permission: auth.Permission(f.Permission),
	}
}
