package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// SetACLMode decides whether ACLs apply, and to whom they don't.
type SetACLMode struct {
	Mode string
	// SuperUsers replace the cluster's, unless there are none.
	SuperUsers []auth.Principal
}

// aclModes has the effect of each mode.
var aclModes = map[string]string{
	config.AuthorizerOff:     "Every client that reaches the cluster may then do everything, regardless of the ACLs.",
	config.AuthorizerTrial:   "All requests will be allowed, and each node will log those that the ACLs would deny.",
	config.AuthorizerEnforce: "Clients will need an ACL for every operation. This also applies to open connections.",
}

// ParseSetACLMode parses a mode, and lists of super users.
func ParseSetACLMode(mode string, superUsers ...string) (SetACLMode, error) {
	m := SetACLMode{Mode: strings.ToLower(mode)}
	if aclModes[m.Mode] == "" {
		return m, fmt.Errorf("%q is not a mode: use off, trial or enforce", mode)
	}

	for _, list := range superUsers {
		principals, err := auth.ParsePrincipals(list)
		if err != nil {
			return m, err
		}
		m.SuperUsers = append(m.SuperUsers, principals...)
	}

	for _, who := range m.SuperUsers {
		if err := checkNewPrincipal(who); err != nil {
			return m, err
		}
		if !auth.ParseSuperUsers(string(who))[who] {
			return m, fmt.Errorf("%s can't have a name with a semicolon or a space at its end: %s",
				config.SuperUsers, who.Typed())
		}
	}
	return m, nil
}

// Plan implements Change.
func (m SetACLMode) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	if err := m.send(ctx, c, true); err != nil {
		return nil, err
	}

	p := &Plan{Command: []string{"acl", "mode", m.Mode}}
	for _, who := range m.SuperUsers {
		p.Command = append(p.Command, "--super-users", who.Typed()+";")
	}
	p.Data = struct {
		Mode       string           `json:"mode"`
		SuperUsers []auth.Principal `json:"super_users,omitempty"`
	}{m.Mode, m.SuperUsers}

	m.describe(p, securityConfigs(ctx, c))
	p.doubtPrincipals(ctx, c, m.SuperUsers...)
	p.doubt(m.lockout(ctx, c))

	p.execute = func(ctx context.Context) (done Report, _ error) {
		if err := m.send(ctx, c, false); err != nil {
			return done, err
		}

		done.Data = p.Data
		for _, who := range m.SuperUsers {
			done.say("%s is a super user", who.Typed())
		}
		return done, nil
	}
	return p, nil
}

// lockout warns a caller who is not among the new super users, because only they can undo the change.
func (m SetACLMode) lockout(ctx context.Context, c *client.Cluster) string {
	if len(m.SuperUsers) == 0 {
		return ""
	}
	caller, err := c.WhoAmI(ctx)
	if err != nil {
		return ""
	}

	own := append(auth.GroupsOf(caller.Groups...), caller.Principal)
	if slices.ContainsFunc(own, func(p auth.Principal) bool { return slices.Contains(m.SuperUsers, p) }) {
		return ""
	}
	return fmt.Sprintf("you, %s, are not among these super users: only they and those in the nodes' settings can undo this",
		caller.Principal.Argument())
}

// describe adds to a plan what the mode changes. configs are nil if they are unknown.
func (m SetACLMode) describe(p *Plan, configs map[string]string) {
	now := client.AuthorizerMode(configs)
	p.Basis = now
	p.Lines = []string{aclModes[m.Mode]}
	p.Idle = configs != nil && now == m.Mode && len(m.SuperUsers) == 0

	if m.Mode != config.AuthorizerEnforce {
		switch {
		case configs == nil:
			p.Unchecked = errors.New("the present mode can't be read")
		case now == config.AuthorizerEnforce:
			p.Losses = []string{client.EnforcementEnds}
		}
		if client.LoginsNeedACLs(configs) {
			p.doubt(client.LoginsDisabled + ", and its open connections end")
		}
		return
	}

	super := m.SuperUsers
	if len(super) == 0 {
		super = slices.Sorted(maps.Keys(auth.ParseSuperUsers(configs[config.SuperUsers])))
	}
	names := distinct(super, auth.Principal.Argument)
	p.say("Super users may still do everything: %s.", cmp.Or(strings.Join(names, "; "), "unknown"))
	if configs != nil && now == config.AuthorizerOff {
		p.say("Trial mode lets you see in the log first which clients would be denied.")
	}
}

func (m SetACLMode) send(ctx context.Context, c *client.Cluster, dry bool) error {
	edits := []kadm.AlterConfig{{Op: kadm.SetConfig, Name: config.AuthorizerMode, Value: &m.Mode}}
	if names := distinct(m.SuperUsers, func(p auth.Principal) string { return string(p) }); len(names) > 0 {
		list := strings.Join(names, ";")
		edits = append(edits, kadm.AlterConfig{Op: kadm.SetConfig, Name: config.SuperUsers, Value: &list})
	}
	return c.AlterEach(ctx, kmsg.ConfigResourceTypeBroker, []string{""}, dry, edits...)[""]
}
