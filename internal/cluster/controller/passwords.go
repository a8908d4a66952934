package controller

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// ChangePassword changes a user's password for all mechanisms at once. It may be called on any node. The error matches
// ErrOlderNode while a node may not understand that. Only a rotation stores something that prevents a downgrade.
func (c *Controller) ChangePassword(ctx context.Context, change auth.PasswordChange, validateOnly bool) SecurityResult {
	nodes := slices.Collect(maps.Values(c.machine.Image().Nodes))
	if err := c.cfg.checkVersions(transport.CredentialsVersion, nodes); err != nil {
		return SecurityResult{Err: err}
	}

	if change.Action == auth.RotatePassword && !validateOnly {
		if check := c.ChangePassword(ctx, change, true); check.Err != nil {
			return check
		}
		if err := c.RequireVersion(ctx, transport.CredentialsVersion); err != nil {
			return SecurityResult{Err: err}
		}
	}

	password := &controllerpb.AskChangeUsers_Password{
		User: change.User, Action: string(change.Action), Until: secondsOrZero(change.Until), ProvenKey: change.ProvenKey,
	}
	for _, m := range slices.Sorted(maps.Keys(change.Credentials)) {
		password.Credentials = append(password.Credentials, credentialProto(change.User, m, change.Credentials[m]))
	}

	users := &controllerpb.AskChangeUsers{Changes: []*controllerpb.AskChangeUsers_Change{{Password: password}}}
	ask := &controllerpb.Ask{What: &controllerpb.Ask_ChangeUsers{ChangeUsers: users}, ValidateOnly: validateOnly}
	answer, err := c.ask(ctx, ask, 1)
	return securityResults(answer, err, 1)[0]
}

// users returns the users at the leader's time.
func (u *userChanges) users() *auth.Users {
	return u.round.builder.Users().AsOf(clock.Earliest(u.round.cfg.Clock))
}

// changePassword is decide for a whole password.
func (u *userChanges) changePassword(asked *controllerpb.AskChangeUsers_Password) (bytes int, rejection *Error) {
	change := auth.PasswordChange{
		User: asked.User, Action: auth.PasswordAction(asked.Action), Until: timeOrZero(asked.Until),
		ProvenKey: asked.ProvenKey, Credentials: map[auth.Mechanism]*auth.Credential{},
	}
	for _, encoded := range asked.Credentials {
		c, err := credentialFromProto(encoded, false)
		if err != nil {
			return 0, reject(ErrInvalidRequest, "%v", err)
		}
		change.Credentials[c.Mechanism] = c.Credential
	}

	users := u.users()
	changes, newAccount, err := change.Plan(users)
	if err != nil {
		return 0, reject(ErrInvalidRequest, "%v", err)
	}

	// The limits are checked first, so that the command gets all credentials or none.
	for _, c := range changes {
		if err := u.checkLimits(c); err != nil {
			return 0, err
		}
	}

	for _, c := range changes {
		encoded := credentialProto(c.User, c.Mechanism, c.Credential)
		u.op.Set = append(u.op.Set, encoded)
		bytes += encodedSize(encoded)
	}
	if newAccount {
		u.op.NewPasswords = append(u.op.NewPasswords, change.User)
	}
	return bytes, nil
}

// checkUnchanged checks a credential from Kafka's API for a user with two passwords. It rejects any that the user does not
// have already, because a new salt would lock out the clients of the old password.
func (u *userChanges) checkUnchanged(c auth.UserChange) *Error {
	if u.users().HasStoredKey(c.User, c.Mechanism, c.Credential.StoredKey) {
		return nil
	}
	return reject(ErrInvalidRequest, "the user's password is being rotated: run chronik user end-rotation first, "+
		"or replace both passwords with chronik user create")
}

func oldPasswordProto(old *auth.OldPassword) *controllerpb.OldPassword {
	if old == nil {
		return nil
	}
	return &controllerpb.OldPassword{StoredKey: old.StoredKey, ServerKey: old.ServerKey, Until: secondsOrZero(old.Until)}
}

func oldPasswordFromProto(old *controllerpb.OldPassword) *auth.OldPassword {
	if old == nil {
		return nil
	}
	return &auth.OldPassword{StoredKey: old.StoredKey, ServerKey: old.ServerKey, Until: timeOrZero(old.Until)}
}

// secondsOrZero encodes a time that may be zero. The epoch itself becomes the second before, so that it stays a time.
func secondsOrZero(t time.Time) int64 {
	switch {
	case t.IsZero():
		return 0
	case t.Unix() == 0:
		return -1
	}
	return t.Unix()
}

func timeOrZero(seconds int64) time.Time {
	if seconds == 0 {
		return time.Time{}
	}
	return time.Unix(seconds, 0).UTC()
}
