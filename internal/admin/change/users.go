package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
)

// ParseUser parses the name of a user with a password.
func ParseUser(text string) (string, error) {
	name, err := printable.ParseName(text)
	return name, cmp.Or(err, auth.CheckUserName(name))
}

// UserDoubt returns why a new user's name is probably not the one that its author means, or "".
func UserDoubt(name string) string {
	if auth.Principal(name).IsUser() {
		return "a user's name is written without User: here"
	}
	return ""
}

// DeleteUsers deletes users with all their credentials.
type DeleteUsers struct{ Users []string }

// ParseDeleteUsers parses the names of users.
func ParseDeleteUsers(users ...string) (d DeleteUsers, err error) {
	for _, text := range users {
		name, err := ParseUser(text)
		if err != nil {
			return d, err
		}
		d.Users = append(d.Users, name)
	}
	return d, nil
}

// Plan implements Change.
func (d DeleteUsers) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	p := &Plan{Final: true}
	users, err := d.accepted(ctx, c, p)
	if err != nil {
		return nil, err
	}

	p.Data = users
	p.Basis = users
	p.Head = []string{"User", "Mechanisms"}
	p.say("%s will be deleted.", counted(len(users), "user"))
	if len(users) == 0 {
		return p, nil
	}

	p.say("A user's ACLs and quotas are kept, and apply to any new user with the same name.")
	var names, typed []string
	for _, u := range users {
		names = append(names, u.User)
		typed = append(typed, u.Typed())
		p.row(u.Typed(), strings.Join(u.Mechanisms, ","))
		p.Losses = append(p.Losses, "the user "+u.Typed()+" could no longer log in, and would be disconnected")
	}

	p.Command = []string{"user", "delete"}
	for i, text := range typed {
		if strings.HasPrefix(text, "-") { // It would be taken for a flag.
			text = printable.Quote(names[i])
		}
		p.Command = append(p.Command, text)
	}

	p.execute = func(ctx context.Context) (Report, error) {
		if err := c.DeleteUsers(ctx, names); err != nil {
			return Report{}, err
		}
		return Report{Data: users}, nil
	}
	return p, nil
}

// accepted returns the users that the cluster would delete, and adds its reasons for keeping the others to the plan.
func (d DeleteUsers) accepted(ctx context.Context, c *client.Cluster, p *Plan) ([]client.User, error) {
	existing, err := c.Users(ctx, d.Users...)
	if err != nil {
		return nil, err
	}

	last := d.lastSuperUser(ctx, c)
	users := []client.User{}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(d.Users))) {
		at, exists := slices.BinarySearchFunc(existing, name, compareUser)
		switch err := c.MayChangeUser(ctx, name); {
		case err != nil:
			p.refuse(err)
		case !exists:
			p.refuse(fmt.Errorf("the user %s does not exist: chronik user list shows the users", printable.Name(name)))
		case name == last:
			p.refuse(errors.New("you are the last super user with a password: let another super user delete you"))
		default:
			users = append(users, existing[at])
		}
	}
	return users, nil
}

// lastSuperUser returns the caller's name if it deletes itself, and would leave no super user with a password.
func (d DeleteUsers) lastSuperUser(ctx context.Context, c *client.Cluster) string {
	caller, err := c.WhoAmI(ctx)
	if err != nil || caller.Method != "password" || !caller.Super || !slices.Contains(d.Users, caller.Principal.Name()) {
		return ""
	}

	super := auth.ParseSuperUsers(securityConfigs(ctx, c)[config.SuperUsers])
	users, err := c.Users(ctx)
	stays := func(u client.User) bool { return super[auth.User(u.User)] && !slices.Contains(d.Users, u.User) }
	if err != nil || !super[caller.Principal] || slices.ContainsFunc(users, stays) {
		return "" // The cluster decides.
	}
	return caller.Principal.Name()
}
