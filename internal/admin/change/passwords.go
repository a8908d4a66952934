package change

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// secret is a password. It is a function, so that no verb of package fmt prints it. A change that has one does not survive
// encoding/json, so that it can't get into a page.
type secret func() string

func newSecret(password string) secret { return func() string { return password } }

var errNoPassword = errors.New("the password is empty")

// SetPassword creates a user, or replaces its password and ends the connections that have used an earlier one.
type SetPassword struct {
	User string
	// OnlyNew refuses a user that exists with ErrUserExists.
	OnlyNew bool

	password secret
	present  secret // nil unless the user changes its own password
}

// ErrUserExists is the refusal of SetPassword.OnlyNew.
var ErrUserExists = errors.New("the user exists already")

// ParseSetPassword parses a user's name.
func ParseSetPassword(user, password string) (SetPassword, error) {
	name, err := ParseUser(user)
	if err == nil && password == "" {
		err = errNoPassword
	}
	return SetPassword{User: name, password: newSecret(password)}, err
}

// Proving returns the change for a user who changes its own password. It then needs the present password, and no
// permission.
func (s SetPassword) Proving(present string) SetPassword {
	s.present = newSecret(present)
	return s
}

// Plan implements Change.
func (s SetPassword) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	cmd, err := s.command(ctx, c)
	if err != nil {
		return nil, err
	}

	p := &Plan{}
	p.Data = map[string]string{"user": s.User}
	p.measure = func(ctx context.Context) { s.describe(ctx, c, p) }
	p.execute = func(ctx context.Context) (Report, error) {
		return s.reporting(ctx, c, "were closed", func() error { return c.ChangePassword(ctx, cmd, false) })
	}

	err = c.ChangePassword(ctx, cmd, true)
	if errors.Is(err, client.ErrNoPasswordCommands) {
		err = s.useKafkaAPI(ctx, c, p)
	}
	if err != nil {
		return nil, err
	}

	if s.OnlyNew {
		users, err := c.Users(ctx, s.User)
		if err != nil {
			return nil, err
		}
		if len(users) > 0 {
			return nil, ErrUserExists
		}
	}
	return p, nil
}

func (s SetPassword) command(ctx context.Context, c *client.Cluster) (cmd adminapi.PasswordCommand, err error) {
	if s.password == nil {
		return cmd, errNoPassword
	}

	cmd = adminapi.PasswordCommand{User: s.User, Action: auth.ReplacePassword}
	if s.present != nil {
		_, cmd.ClientKey, err = c.WithSaltsOf(ctx, s.User, s.present())
		if err != nil && !client.Denied(err) { // Only Kafka and older nodes deny this.
			return cmd, err
		}
	}
	cmd.Credentials, err = client.NewCredentials(s.password())
	return cmd, err
}

// useKafkaAPI adapts a plan to Apache Kafka, or to a cluster in the middle of an upgrade.
func (s SetPassword) useKafkaAPI(ctx context.Context, c *client.Cluster, p *Plan) error {
	if err := c.MayChangeUser(ctx, s.User); err != nil {
		return err
	}

	if users, err := c.Users(ctx, s.User); err != nil || len(users) > 0 {
		p.doubt("connections with the present password stay open until their brokers restart: closing them needs " +
			"Chronik 0.9.0 or later on all nodes")
	}
	p.execute = func(ctx context.Context) (Report, error) {
		return s.reporting(ctx, c, "stay open", func() error { return c.SetPassword(ctx, s.User, s.password()) })
	}
	return nil
}

// reporting calls set, and says whether that has created the user, so that a misspelt name does not pass for a
// replacement. connections is what happens to those of an existing user.
func (s SetPassword) reporting(ctx context.Context, c *client.Cluster, connections string, set func() error) (done Report, _ error) {
	existed := s.present != nil
	var unknown error
	if !existed {
		lookup, cancel := measuring(ctx, c)
		users, err := c.Users(lookup, s.User)
		cancel()
		existed = len(users) > 0
		unknown = err
	}

	if err := set(); err != nil {
		return done, err
	}

	name := printable.Name(s.User)
	switch {
	case unknown != nil:
		done.say("The password of %s was set. Whether the user existed before is unknown: %v", name, unknown)
	case existed:
		done.say("The password of %s was replaced, and the user's connections %s.", name, connections)
	default:
		done.say("The user %s did not exist, and was created.", name)
	}
	return done, nil
}

// describe adds to a plan whether it replaces a password.
func (s SetPassword) describe(ctx context.Context, c *client.Cluster, p *Plan) {
	name := printable.Name(s.User)
	switch users, err := c.Users(ctx, s.User); {
	case err != nil:
		p.Unchecked = err
	case len(users) > 0:
		const loss = "the user %s exists, and clients with its present password could no longer connect, and would be disconnected"
		p.Losses = []string{fmt.Sprintf(loss, name)}
		p.say("With chronik user rotate, an administrator changes a password without downtime.")
	default:
		p.say("The user %s will be created.", name)
		p.doubt(UserDoubt(s.User))
	}
}

// RotatePassword gives a user a second password. The present one becomes the old password.
type RotatePassword struct {
	User string
	// Until is a time or a duration at which the old password ends. If it is empty, only EndRotation ends it.
	Until string

	password secret
}

// ParseRotatePassword parses a user's name.
func ParseRotatePassword(user, password, until string) (RotatePassword, error) {
	set, err := ParseSetPassword(user, password)
	return RotatePassword{User: set.User, Until: until, password: set.password}, err
}

// Plan implements Change.
func (r RotatePassword) Plan(ctx context.Context, c *client.Cluster) (p *Plan, err error) {
	if r.password == nil {
		return nil, errNoPassword
	}

	cmd := adminapi.PasswordCommand{User: r.User, Action: auth.RotatePassword}
	cmd.Until, err = c.Deadline(r.Until)
	if err != nil {
		return nil, err
	}
	cmd.Credentials, _, err = c.WithSaltsOf(ctx, r.User, r.password())
	if err != nil && !client.Denied(err) { // The next request explains a denial.
		return nil, err
	}
	if err := c.ChangePassword(ctx, cmd, true); err != nil {
		return nil, err
	}

	const outcome = "The old password of %s stays valid until %s. chronik user rotations shows who still uses it."
	until := "you run chronik user end-rotation"
	if !cmd.Until.IsZero() {
		until = c.Moment(cmd.Until)
	}

	p = &Plan{}
	p.say(outcome, printable.Name(r.User), until)
	p.execute = func(ctx context.Context) (Report, error) {
		if err := c.ChangePassword(ctx, cmd, false); err != nil {
			return Report{}, err
		}
		return p.Report, nil
	}
	return p, nil
}

// EndRotation ends a user's old password, and the connections that have used it.
type EndRotation struct {
	User string
	// At is a time or a duration. If it is empty, the password ends now.
	At string
}

// ParseEndRotation parses a user's name.
func ParseEndRotation(user, at string) (EndRotation, error) {
	name, err := ParseUser(user)
	return EndRotation{User: name, At: at}, err
}

// Plan implements Change.
func (e EndRotation) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	until, err := c.Deadline(e.At)
	if err != nil {
		return nil, err
	}
	cmd := adminapi.PasswordCommand{User: e.User, Action: auth.EndRotation, Until: until}
	if err := c.ChangePassword(ctx, cmd, true); err != nil {
		return nil, err
	}

	name := printable.Name(e.User)
	users, err := c.Users(ctx, e.User)
	if err != nil {
		return nil, err
	}
	p := &Plan{}
	if len(users) == 0 || users[0].Rotation == nil {
		p.Idle = true
		p.say("The user %s has no old password.", name)
		return p, nil
	}

	var done Report
	if until.IsZero() {
		p.Final = true
		p.Command = commandOn("user end-rotation", []string{name})
		p.say("The old password of %s will end now.", name)
		done.say("The old password of %s has ended.", name)
	} else {
		p.Exact = EndRotation{User: e.User, At: until.Format(time.RFC3339)}
		p.Command = commandOn("user end-rotation", []string{name}, "--at", c.Moment(until))
		p.say("The old password of %s will end at %s.", name, c.Moment(until))
		done = p.Report
	}

	p.measure = func(ctx context.Context) {
		query := adminapi.ConnectionQuery{User: e.User, OldPassword: true}
		p.listClients(ctx, c, query, "%s that used the old password could no longer connect with it")
	}
	p.execute = func(ctx context.Context) (Report, error) {
		if err := c.ChangePassword(ctx, cmd, false); err != nil {
			return Report{}, err
		}
		return done, nil
	}
	return p, nil
}
