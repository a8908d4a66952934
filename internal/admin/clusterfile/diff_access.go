package clusterfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
)

// perRequest bounds the ACLs in one request.
const perRequest = 500

// administer adds a step that changes ACLs which are not known before its turn.
func (d *differ) administer(when phase, at location, changes []Change, run func(context.Context, *Cluster) error) {
	d.add(step{when, at, changes, func(ctx context.Context, c *Cluster, dry bool) error {
		if dry {
			return c.Require(ctx, client.OnCluster(auth.Alter))
		}
		return run(ctx, c)
	}})
}

// changeAccess adds a step that makes a change. Its dry run accepts that ACLs are off, because an earlier step turns
// them on.
func (d *differ) changeAccess(when phase, at location, changes []Change, what change.Change) {
	d.add(step{when, at, changes, func(ctx context.Context, c *Cluster, dry bool) error {
		err := making(what)(ctx, c, dry)
		if dry && errors.Is(err, client.ErrACLsOff) {
			return nil
		}
		return err
	}})
}

func (d *differ) diffUsers() {
	unlisted := maps.Clone(d.state.users)
	for _, u := range d.file.users {
		delete(unlisted, u.name)
		switch match, exists := d.state.users[u.name]; {
		case !exists && u.password == "":
			d.fail(u.at, "the user %s does not exist yet, and needs password: {env: VARIABLE} or {file: PATH}", u.name)
		case !exists:
			d.setPassword(u, Change{Action: add, Kind: "user", Name: u.name})
		case match == client.PasswordDiffers:
			d.setPassword(u, Change{Action: modify, Kind: "user", Name: u.name, Detail: "password"})
		case match == client.PasswordUnknown && u.password != "":
			d.Incomplete = errors.Join(d.Incomplete, u.at.errorf("the password of %s may differ from the file's\n"+
				"Comparing it needs the right to change it: run as such a user, or list %[1]s without password", u.name))
		}
	}
	maps.DeleteFunc(unlisted, func(name string, _ client.PasswordMatch) bool { return !d.Scope.covers(name) })
	coming := auth.ParseSuperUsers(d.file.cluster.configs[config.SuperUsers])
	for _, name := range slices.Sorted(maps.Keys(unlisted)) {
		if name == d.state.self || d.state.super[auth.User(name)] || coming[auth.User(name)] || !d.prunesUnlisted("user "+name) {
			continue
		}
		if d.state.superHidden {
			d.Incomplete = errors.Join(d.Incomplete, fmt.Errorf("the user %s can't be pruned, because a placeholder "+
				"hides whether it is in super.users\nList it in the file, or remove it with chronik user delete", name))
			continue
		}

		changes := []Change{{Action: remove, Kind: "user", Name: name}}
		d.changeAccess(revoking, d.file.sections[usersSection], changes, change.DeleteUsers{Users: []string{name}})
	}
}

func (d *differ) setPassword(u user, c Change) {
	when := granting
	if u.name == d.state.self {
		when = ownLogin
	}

	set, err := change.ParseSetPassword(printable.Name(u.name), u.password)
	if err != nil {
		d.fail(u.at, "%v", err)
	}
	d.changeAccess(when, u.at, []Change{c}, set)
}

func (d *differ) diffACLs() {
	if d.state.aclsOff && len(d.file.acls) > 0 {
		d.tryACLs()
	}
	have := map[auth.ACL]bool{}
	for _, a := range d.state.acls {
		have[a] = true
	}
	var missing, surplus []auth.ACL
	wanted := map[auth.ACL]bool{}
	for _, a := range d.file.acls {
		if !have[a.ACL] && !wanted[a.ACL] {
			missing = append(missing, a.ACL)
			d.checkNewACL(a)
		}
		if d.Scope.foreignACL(a.ACL) {
			d.fail(a.at, "acl %s is outside --prune-prefix, so the team that owns its resource would prune it\n"+
				"List it in that team's files", a.ACL)
		}
		wanted[a.ACL] = true
	}
	for _, a := range d.state.acls {
		if !wanted[a] && d.Scope.coversACL(a) && d.prunesUnlisted("acl "+a.String()) {
			surplus = append(surplus, a)
		}
	}
	self := auth.Identity{Principal: auth.User(d.state.self), Groups: d.state.selfGroups}
	if !self.In(d.state.super) && locksOut(self, d.state.acls, missing, surplus) {
		d.fail(d.file.sections[aclsSection], "%s would lose alter on the cluster, and could not undo that: "+
			"allow it in the file, or apply the file as another user", self.Principal)
	}
	// Deny ACLs are added first and removed last, so that no client temporarily gains rights. Deny sorts before Allow.
	slices.SortStableFunc(missing, func(a, b auth.ACL) int { return cmp.Compare(a.Permission, b.Permission) })
	slices.SortStableFunc(surplus, func(a, b auth.ACL) int { return cmp.Compare(b.Permission, a.Permission) })
	d.changeACLs(granting, add, missing, addition)
	d.changeACLs(revoking, remove, surplus, removal)
	if d.state.aclsOff && d.file.turnsACLsOn() {
		d.pruneDormantACLs(wanted)
	}
}

func addition(acls []auth.ACL) change.Change { return change.AddACLs{ACLs: acls} }

func removal(acls []auth.ACL) change.Change { return change.RemoveExactly(acls) }

// checkNewACL checks an ACL that the cluster lacks. Existing ACLs pass, so that a cluster's own export can be applied.
func (d *differ) checkNewACL(a acl) {
	if err := change.CheckNewACL(a.ACL); err != nil {
		d.fail(a.at, "%v", err)
	}
	d.principals = append(d.principals, a.Principal)
}

// dropListedUsers removes the users that the file has from the principals that the steps name.
func (d *differ) dropListedUsers() {
	listed := map[auth.Principal]bool{}
	for _, u := range d.file.users {
		listed[auth.User(u.name)] = true
	}
	d.principals = slices.DeleteFunc(d.principals, func(who auth.Principal) bool { return listed[who] })
}

// pruneDormantACLs handles the ACLs that stayed stored while authorization was off. The cluster lists them only after
// authorization is turned on again.
func (d *differ) pruneDormantACLs(wanted map[auth.ACL]bool) {
	if !d.Prune {
		if d.state.defaults.Cluster[config.AuthorizerMode] == config.AuthorizerOff {
			d.note("ACLs from before they were turned off can't be listed now, and will count again: run the command once more to see them")
		}
		return
	}

	d.prunesUnlisted("the ACLs that the cluster has kept while ACLs were off")
	changes := []Change{{Action: remove, Kind: "acl", Detail: "any that the cluster has kept while ACLs were off, and the file lacks"}}
	if len(d.Scope) > 0 {
		changes[0].Detail += ", within --prune-prefix"
	}
	d.administer(revoking, d.file.sections[aclsSection], changes, func(ctx context.Context, c *Cluster) error {
		stored, err := c.StoredACLs(ctx, "")
		if err != nil {
			return err
		}
		surplus := slices.DeleteFunc(stored, func(a auth.ACL) bool { return wanted[a] || !d.Scope.coversACL(a) })
		for acls := range slices.Chunk(surplus, perRequest) {
			if _, err := c.DeleteACLs(ctx, change.RemoveExactly(acls).Filters); err != nil {
				return err
			}
		}
		return nil
	})
}

func (f *File) turnsACLsOn() bool {
	mode := f.cluster.configs[config.AuthorizerMode]
	return mode != "" && mode != config.AuthorizerOff
}

// locksOut reports whether a change of the ACLs ends a principal's right to change them.
func locksOut(who auth.Identity, have, added, removed []auth.ACL) bool {
	before := new(auth.ACLs).With(have, nil)
	return administers(who, before) && !administers(who, before.With(added, removed))
}

// administers reports whether ACLs allow a principal alter on the cluster from at least one address. A client does not
// know the address that the cluster sees.
func administers(who auth.Identity, acls *auth.ACLs) bool {
	policy := auth.Policy{ACLs: acls}
	for a := range acls.Unsorted(auth.Everything) {
		host, _ := netip.ParseAddr(a.Host) // The wildcard gives an address that no ACL names.
		if a.Resource.Type == auth.Cluster && policy.Granted(who, host, auth.Alter, auth.Cluster, auth.ClusterName) {
			return true
		}
	}
	return false
}

func (d *differ) changeACLs(when phase, action string, all []auth.ACL, of func([]auth.ACL) change.Change) {
	for acls := range slices.Chunk(all, perRequest) {
		var changes []Change
		for _, a := range acls {
			changes = append(changes, Change{Action: action, Kind: "acl", Detail: a.String()})
		}
		d.changeAccess(when, d.file.sections[aclsSection], changes, of(acls))
	}
}

// tryACLs switches to trial mode if the file enables ACLs. A cluster rejects new ACLs while they are off,
// and enforcing them before they exist would lock out every client.
func (d *differ) tryACLs() {
	if !d.file.turnsACLsOn() {
		d.fail(d.file.acls[0].at, "ACLs are off: set %s to trial or enforce in the configs of the section cluster", config.AuthorizerMode)
		return
	}
	trial := map[string]string{config.AuthorizerMode: config.AuthorizerTrial}
	d.alter(granting, clusterOwner, configured{at: d.file.cluster.at, configs: trial}, nil, nil)
	onTrial := *d.state
	onTrial.cluster = map[string]string{}
	maps.Copy(onTrial.cluster, d.state.cluster)
	maps.Copy(onTrial.cluster, trial)
	d.state = &onTrial
}

func (d *differ) diffQuotas() {
	have := map[string]client.Quota{}
	for _, q := range d.state.quotas {
		have[entityName(q.Who)] = q
	}
	wanted := map[string]quota{}
	for _, q := range d.file.quotas {
		wanted[entityName(q.Who)] = q
	}
	for _, name := range keysOf(have, wanted) {
		q, listed := wanted[name]
		if !listed {
			q = quota{at: d.file.sections[quotasSection], Quota: client.Quota{Who: have[name].Who}}
		}
		if !listed && d.Prune {
			d.prunesUnlisted("quota " + name)
		}
		d.diffLimits(q, have[name].Limits)
	}
}

func (d *differ) diffLimits(q quota, have map[string]float64) {
	var changes []Change
	values := map[string]*float64{}
	for _, kind := range client.QuotaKinds {
		from, had := have[kind.Key]
		to, wanted := q.Limits[kind.Key]
		c := Change{Kind: "quota", Name: entityName(q.Who)}
		switch {
		case wanted && !had:
			c.Action = add
			c.Detail = kind.Name + " " + kind.Format(to)
			values[kind.Key] = &to
		case wanted && from != to:
			c.Action = modify
			c.Detail = fmt.Sprintf("%s %s -> %s", kind.Name, kind.Format(from), kind.Format(to))
			values[kind.Key] = &to
		case !wanted && had && d.Scope.coversQuota(q.Who) && d.prunes(kind.Name+" "+c.subject()):
			c.Action = remove
			c.Detail = kind.Name + " " + kind.Format(from)
			values[kind.Key] = nil
		default:
			continue
		}
		changes = append(changes, c)
	}

	set := change.SetQuotas{Who: q.Who, Values: values}
	d.principals = append(d.principals, set.Users()...)
	d.changeAccess(limiting, q.at, changes, set)
}
