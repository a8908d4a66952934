package clusterfile

import (
	"fmt"
	"maps"
	"math"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

func (p *parser) user(n *yaml.Node) {
	name, fields := p.named(n, "user", "password")
	if err := auth.CheckUserName(name); err != nil && name != "" {
		p.fail(n, "%w", err)
	}
	if strings.HasPrefix(name, "User:") {
		p.note(n, "a user's name is written without User: here")
	}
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
	a := auth.ACL{Principal: p.principal(fields["principal"]), Host: auth.Wildcard, Permission: auth.Allow}
	if host := fields["host"]; host != nil {
		a.Host = p.text(host)
	}
	operations := fields["allow"]
	if operations == nil {
		a.Permission = auth.Deny
		operations = fields["deny"]
	}
	listed := p.operations(operations)
	if len(p.file.acls)+len(listed)*len(resources) > maxACLs {
		p.stop(n, "the files have more than %d ACLs, and a cluster takes half as many: use prefixes or groups", maxACLs)
		return
	}

	for _, a.Operation = range listed {
		for _, a.Resource = range resources {
			if err := a.Check(); err != nil {
				p.fail(n, "%w", err)
				return
			}
			p.file.acls = append(p.file.acls, acl{p.at(n), a})
		}
	}
}

func (p *parser) principal(n *yaml.Node) auth.Principal {
	text := p.text(n)
	if name := strings.TrimPrefix(text, "User:"); name != auth.Wildcard && name != strings.Trim(name, "* ") {
		p.note(n, fmt.Sprintf("%q matches only a user or group of exactly this name, with its stars and spaces", name))
	}
	if !strings.Contains(text, ":") {
		return auth.User(text)
	}
	if why := auth.Principal(text).Unmatched(true); why != "" {
		p.note(n, fmt.Sprintf("an ACL for %s matches no client, because %s", text, why))
	}
	return auth.Principal(text)
}

func (p *parser) operations(n *yaml.Node) (all []auth.Operation) {
	for name := range strings.SplitSeq(strings.Join(p.texts(n), ","), ",") {
		if op, err := auth.ParseOperation(strings.TrimSpace(name)); err != nil {
			p.fail(n, "%w", err)
		} else {
			all = append(all, op)
		}
	}
	return all
}

// resources reads the resources of an ACL. Without the key "prefix", a name that ends in * is a prefix, as on the
// command line.
func (p *parser) resources(fields map[string]*yaml.Node) (all []auth.Resource) {
	pattern := auth.Literal
	if p.boolean(fields["prefix"]) {
		pattern = auth.Prefixed
	}
	for _, kind := range slices.Sorted(maps.Keys(resourceKeys)) {
		var names []string
		switch n := fields[resourceKeys[kind]]; {
		case n == nil:
		case kind != auth.Cluster:
			names = p.texts(n)
		case p.boolean(n):
			names = []string{auth.ClusterName}
		}
		for _, name := range names {
			resource := auth.Resource{Type: kind, Name: name, Pattern: pattern}
			switch prefix, starred := strings.CutSuffix(name, "*"); {
			case starred && pattern == auth.Prefixed:
				p.note(fields["prefix"], "with prefix: true, the * in "+name+" matches only a star")
			case starred && prefix != "" && fields["prefix"] == nil:
				resource = auth.Resource{Type: kind, Name: prefix, Pattern: auth.Prefixed}
			}
			if kind == auth.Topic && !topicName.MatchString(strings.TrimSuffix(name, "*")) {
				p.note(fields["topic"], fmt.Sprintf("%q matches no topic: a * counts only at the end, and a list needs brackets", name))
			}
			all = append(all, resource)
		}
	}
	return all
}

func (p *parser) quota(n *yaml.Node) {
	fields := p.fields(n, slices.Concat(entityKeys, []string{"limits"})...)
	if fields == nil {
		return
	}
	who := client.Entity{}
	for _, key := range entityKeys {
		if value := fields[key]; value != nil {
			who[key] = p.entityPart(key, value)
		}
	}
	_, forAddress := who["ip"]
	if len(who) == 0 || forAddress && len(who) > 1 {
		p.fail(n, "a quota is for a user, a client-id, both of them, or an ip")
		return
	}
	p.once(n, "the quota "+entityName(who))
	p.file.quotas = append(p.file.quotas, quota{p.at(n), client.Quota{Who: who, Limits: p.limits(fields["limits"], forAddress)}})
}

// entityPart returns a name as the cluster stores it, and nil for the default.
func (p *parser) entityPart(key string, n *yaml.Node) *string {
	name := p.text(n)
	switch {
	case name == defaultName:
		return nil
	case key == "ip":
		addr, err := netip.ParseAddr(name)
		if err != nil {
			p.fail(n, "%q is neither an IP address nor %s", name, defaultName)
		}
		name = addr.Unmap().WithZone("").String()
	case name == "*":
		p.note(n, "* is an ordinary name here: write "+defaultName+" for all clients without a quota of their own")
	}
	return &name
}

func (p *parser) limits(n *yaml.Node, forAddress bool) map[string]float64 {
	kinds := map[string]client.QuotaKind{}
	for _, kind := range client.QuotaKinds {
		if forAddress == (kind.Key == client.ConnectionQuota) {
			kinds[kind.Name] = kind
			kinds[kind.Key] = kind
		}
	}
	names := slices.Sorted(maps.Keys(kinds))
	fields := p.fields(n, names...)
	limits := map[string]float64{}
	for _, name := range names {
		value := fields[name]
		if value == nil {
			continue
		}
		limit, err := kinds[name].Parse(withoutExponent(value.Value))
		switch {
		case err != nil:
			p.fail(value, "%w", err)
		case limit <= 0 || math.IsNaN(limit) || math.IsInf(limit, 0):
			p.fail(value, "%s must be a number above 0", name)
		case limits[kinds[name].Key] != 0:
			p.fail(value, "%s and %s are the same limit", kinds[name].Name, kinds[name].Key)
		}
		limits[kinds[name].Key] = limit
	}
	return limits
}
