package access

import (
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// inForce caches the policy derived from an image and this node's configs until either changes.
type inForce struct {
	img      *metadata.Image
	policy   *auth.Policy // nil while ACLs are off
	settings Settings
}

// Settings are the configs that a policy depends on.
type Settings struct {
	// Mode is the value of config.AuthorizerMode that applies.
	Mode string
	// super and static are super.users from the cluster-wide configs and from this node's startup configs. uncovered is
	// allow.everyone.if.no.acl.found.
	super, static, uncovered string
	// groups says that groups are enabled.
	groups bool
}

// Policy returns the policy in force, nil while ACLs are off.
func (g *Guard) Policy() *auth.Policy {
	img := g.cfg.Image()
	have := g.inForce.Load()
	if have != nil && have.img == img {
		return have.policy
	}
	next := &inForce{img: img, settings: g.Settings(img)}
	switch {
	case next.settings.Mode == config.AuthorizerOff:
	case have != nil && have.policy != nil && have.settings == next.settings && have.policy.ACLs == img.ACLs:
		next.policy = have.policy // so the connections' cached results remain valid
	default:
		next.policy = &auth.Policy{
			ACLs: img.ACLs, Super: next.settings.SuperUsers(),
			AllowUncovered: next.settings.uncovered == "true", Trial: next.settings.Mode == config.AuthorizerTrial,
			IgnoreGroups: !next.settings.groups,
		}
	}
	g.inForce.Store(next)
	return next.policy
}

// SuperUsers returns the super users of the cluster and of this node.
func (s Settings) SuperUsers() map[auth.Principal]bool {
	return auth.ParseSuperUsers(s.super + ";" + s.static)
}

// IsSuper says whether a user, or one of its groups, is among the SuperUsers.
func (s Settings) IsSuper(who auth.Identity) bool {
	p := auth.Policy{Super: s.SuperUsers(), IgnoreGroups: !s.groups}
	return p.IsSuper(who)
}

// Super says whether a user, or one of its groups, is a super user, of the cluster or on this node. It does not
// matter whether ACLs apply.
func (g *Guard) Super(who auth.Identity) bool {
	return g.Settings(g.cfg.Image()).IsSuper(who)
}

// Settings returns the authorization configs that apply on this node, from img and the node's own configs.
func (g *Guard) Settings(img *metadata.Image) Settings {
	l := g.cfg.ConfigLayers(img)
	s := Settings{
		Mode: l.BrokerValue(config.AuthorizerMode), super: l.Cluster[config.SuperUsers], static: l.Static[config.SuperUsers],
		uncovered: l.BrokerValue(config.AllowWithoutACL), groups: img.GroupsEnabled(),
	}
	if s.Mode == "" {
		s.Mode = config.AuthorizerOff
		if l.BrokerValue(config.AuthorizerClass) != "" {
			s.Mode = config.AuthorizerEnforce
		}
	}
	return s
}

// Administration returns the policy for changes of users, ACLs and the authorization configs. It applies in every mode,
// because such a change outlasts the mode. It is nil while a cluster neither enforces ACLs nor has a super user, so that
// somebody can name the first one.
func (g *Guard) Administration() *auth.Policy {
	if p := g.Policy(); Enforced(p) {
		return p
	}

	img := g.cfg.Image()
	settings := g.Settings(img)
	super := settings.SuperUsers()
	if len(super) == 0 {
		return nil
	}
	return &auth.Policy{ACLs: img.ACLs, Super: super, IgnoreGroups: !settings.groups}
}

// HidesTopics says whether ACLs are enforced, so that some clients may not know of all topics.
func (g *Guard) HidesTopics() bool {
	p := g.Policy()
	return p != nil && !p.Trial
}

// Enforced reports whether p denies unauthorized requests, which means that ACLs are neither off nor in trial mode.
func Enforced(p *auth.Policy) bool { return p != nil && !p.Trial }
