package clusterfile

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
)

func (p *parser) user(n *yaml.Node) {
	text, fields := p.named(n, "user", "password")
	name, err := change.ParseUser(text)
	if err != nil && text != "" {
		p.fail(n, "%w", err)
	}

	p.note(n, change.UserDoubt(name))
	p.file.users = append(p.file.users, user{p.at(n), name, p.password(fields["password"])})
}

func (p *parser) password(n *yaml.Node) string {
	if n == nil {
		return ""
	}
	var from map[string]string
	if n.Decode(&from) != nil || len(from) != 1 || from["env"]+from["file"] == "" {
		p.fail(n, "a password does not belong in this file: write {env: VARIABLE} or {file: PATH}")
		return ""
	}
	if variable := from["env"]; variable != "" {
		// The line break is trimmed, so that a variable that was filled from a file yields the same password as the
		// file.
		password := strings.TrimRight(p.secrets.Getenv(variable), "\r\n")
		if password == "" {
			p.fail(n, "the variable %s is empty or not set", variable)
		}
		return password
	}
	path := config.ExpandHome(from["file"])
	if !filepath.IsAbs(path) {
		path = filepath.Join(filepath.Dir(p.path), path)
	}
	password, err := p.secrets.ReadFile(path)
	if err != nil {
		p.fail(n, "%w", err)
	}
	return password
}

// maxACLs leaves room for ACLs that several files list.
const maxACLs = 200_000

// acl reads an item that stands for one ACL for each of its operations and resources.
func (p *parser) acl(n *yaml.Node) {
	keys := append([]string{"principal", "allow", "deny", "prefix", "host"}, slices.Sorted(maps.Values(resourceKeys))...)
	fields := p.fields(n, keys...)
	if fields == nil {
		return
	}
	resources := p.resources(fields)
	if fields["principal"] == nil || len(resources) == 0 || (fields["allow"] == nil) == (fields["deny"] == nil) {
		p.fail(n, "an ACL needs a principal, either allow or deny, and a topic, a group, a transactional-id or cluster: true")
		return
	}

	in := change.ACLInput{Permission: auth.Allow, Principal: p.text(fields["principal"]), Resources: resources}
	if host := fields["host"]; host != nil {
		in.Host = p.text(host)
	}
	operations := fields["allow"]
	if operations == nil {
		in.Permission = auth.Deny
		operations = fields["deny"]
	}

	in.Operations = strings.Join(p.texts(operations), ",")
	listed, err := change.ParseOperations(in.Operations)
	if err != nil {
		p.fail(operations, "%w", err)
		return
	}
	if len(p.file.acls)+len(listed)*len(resources) > maxACLs {
		p.stop(n, "the files have more than %d ACLs, and a cluster takes half as many: use prefixes or groups", maxACLs)
		return
	}

	acls, err := change.ParseACLs(in)
	if err != nil {
		p.fail(n, "%w", err)
		return
	}
	if who := acls[0].Principal; who == auth.User(in.Principal) && strings.Contains(in.Principal, ":") {
		p.fail(fields["principal"], "%s is ambiguous in a file: write %s for a user, or '%s' for another type of principal",
			printable.Line(in.Principal), who.Typed(), auth.Principal(in.Principal).Typed())
	}
	p.note(fields["principal"], change.PrincipalDoubt(acls[0].Principal))
	for _, a := range acls {
		p.file.acls = append(p.file.acls, acl{p.at(n), a})
	}
}

// resources reads the resources of an ACL.
func (p *parser) resources(fields map[string]*yaml.Node) (all []auth.Resource) {
	for _, kind := range slices.Sorted(maps.Keys(resourceKeys)) {
		n := fields[resourceKeys[kind]]
		var names []string
		switch {
		case n == nil:
		case kind != auth.Cluster:
			names = p.texts(n)
		case p.boolean(n):
			names = []string{auth.ClusterName}
		}

		for _, name := range names {
			resource, err := p.resource(kind, name, fields["prefix"])
			if err != nil {
				p.fail(n, "%w", err)
			}
			p.note(n, change.ResourceDoubt(resource))
			all = append(all, resource)
		}
	}
	return all
}

// resource reads a name as the command line does. With the key "prefix", it takes the name literally.
func (p *parser) resource(kind auth.ResourceType, name string, prefix *yaml.Node) (auth.Resource, error) {
	switch {
	case prefix == nil:
		return auth.ParseResource(kind, name)
	case p.boolean(prefix):
		return auth.Resource{Type: kind, Name: name, Pattern: auth.Prefixed}, nil
	}
	return auth.Resource{Type: kind, Name: name, Pattern: auth.Literal}, nil
}

func (p *parser) quota(n *yaml.Node) {
	fields := p.fields(n, slices.Concat(client.EntityTypes, []string{"limits"})...)
	if fields == nil {
		return
	}

	names := map[string]string{}
	for _, kind := range client.EntityTypes {
		if value := fields[kind]; value != nil {
			names[kind] = p.text(value)
		}
	}
	who, err := client.NewEntity(names)
	if err != nil {
		p.fail(n, "%w", err)
		return
	}

	p.once(n, "the quota "+entityName(who))
	q := quota{at: p.at(n), Quota: client.Quota{Who: who, Limits: p.limits(fields["limits"], who)}}
	if slices.Contains(slices.Collect(maps.Values(names)), auth.Wildcard) {
		p.fail(n, `* is ambiguous in a file: write %s for all clients, or '"*"' for that name`, client.DefaultName)
	}
	p.file.quotas = append(p.file.quotas, q)
}

func (p *parser) limits(n *yaml.Node, who client.Entity) map[string]float64 {
	var names []string
	for _, kind := range who.Kinds() {
		names = append(names, kind.Name, kind.Key)
	}
	fields := p.fields(n, names...)

	set := change.SetQuotas{Who: who, Values: map[string]*float64{}}
	for _, name := range names {
		if value := fields[name]; value != nil {
			if err := set.Add(name + "=" + value.Value); err != nil {
				p.fail(value, "%w", err)
			}
		}
	}

	limits := map[string]float64{}
	for key, value := range set.Values {
		if value == nil {
			p.fail(n, "%s has no value: to remove a quota, leave it out and pass --prune", key)
			continue
		}
		limits[key] = *value
	}
	return limits
}
