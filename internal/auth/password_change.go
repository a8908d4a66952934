package auth

import (
	"bytes"
	"errors"
	"fmt"
	"time"
)

// PasswordAction is a kind of PasswordChange.
type PasswordAction string

// The kinds of password changes.
const (
	// ReplacePassword creates a user, or ends all its passwords and their connections, and sets a new one.
	ReplacePassword PasswordAction = "replace"
	// RotatePassword sets a new password, and keeps the present one as the old password.
	RotatePassword PasswordAction = "rotate"
	// EndRotation ends the old password and its connections.
	EndRotation PasswordAction = "end-rotation"
)

// PasswordChange changes a user's password for all mechanisms at once.
type PasswordChange struct {
	User   string
	Action PasswordAction
	// Credentials are those of the new password. A replacement needs one for each mechanism. A rotation needs one for
	// each credential of the user, with its salt and iterations.
	Credentials map[Mechanism]*Credential
	// Until is when the old password ends. Zero means not by itself for RotatePassword, and now for EndRotation.
	Until time.Time
	// ProvenKey, if set, makes the change fail unless this is still the user's Users.StoredKey.
	ProvenKey []byte
}

var errPasswordChanged = errors.New("the user's password has changed in the meantime")

// StoredKey returns the key by which a user's present password is checked, or nil.
func (u *Users) StoredKey(name string) []byte {
	if _, c := u.strongest(name); c != nil {
		return c.StoredKey
	}
	return nil
}

// Plan returns the credentials that a change sets, and whether the user gets a new Account. users must come from
// Users.AsOf, or be nil. A change that is sent again succeeds again.
func (c PasswordChange) Plan(users *Users) (changes []UserChange, newAccount bool, err error) {
	if c.ProvenKey != nil && !bytes.Equal(c.ProvenKey, users.StoredKey(c.User)) {
		return nil, false, errPasswordChanged
	}

	switch {
	case c.Action == ReplacePassword:
		changes, err = c.replacement()
		return changes, true, err
	case !users.Has(c.User):
		return nil, false, errors.New("the user does not exist")
	case !c.Until.IsZero() && !c.Until.After(users.now):
		return nil, false, fmt.Errorf("%s is in the past", c.Until.UTC().Format(time.RFC3339))
	case c.Action == RotatePassword:
		changes, err = c.rotation(users)
		return changes, len(changes) > 0, err
	case c.Action == EndRotation:
		changes, err = c.ending(users)
		return changes, false, err
	}
	return nil, false, fmt.Errorf("%.32q is not a change of a password", c.Action)
}

func (c PasswordChange) replacement() (changes []UserChange, err error) {
	if err := CheckUserName(c.User); err != nil {
		return nil, err
	}

	for _, m := range []Mechanism{SCRAM256, SCRAM512} {
		next, err := c.credential(m)
		if err != nil {
			return nil, err
		}
		changes = append(changes, UserChange{c.User, m, next})
	}
	return changes, nil
}

func (c PasswordChange) rotation(users *Users) (changes []UserChange, err error) {
	until, running := users.Rotation(c.User)
	for _, m := range users.Mechanisms(c.User) {
		next, err := c.credential(m)
		if err != nil {
			return nil, err
		}

		switch present := users.Credential(c.User, m); {
		case running && next.Same(present) && c.Until.Equal(until):
			return nil, nil
		case running:
			return nil, errors.New("the user has two passwords already: end that rotation first")
		case next.Same(present):
			return nil, errors.New("the new password is the present one")
		case !bytes.Equal(next.Salt, present.Salt) || next.Iterations != present.Iterations:
			return nil, errPasswordChanged
		default:
			next.Old = &OldPassword{StoredKey: present.StoredKey, ServerKey: present.ServerKey, Until: c.Until}
			changes = append(changes, UserChange{c.User, m, next})
		}
	}
	return changes, nil
}

func (c PasswordChange) ending(users *Users) (changes []UserChange, err error) {
	if _, running := users.Rotation(c.User); !running && !c.Until.IsZero() {
		return nil, errors.New("the user has no old password")
	}

	for _, m := range users.Mechanisms(c.User) {
		next := *users.Credential(c.User, m)
		switch {
		case next.Old == nil:
			continue
		case c.Until.IsZero():
			next.Old = nil
		default:
			next.Old = &OldPassword{StoredKey: next.Old.StoredKey, ServerKey: next.Old.ServerKey, Until: c.Until}
		}
		changes = append(changes, UserChange{c.User, m, &next})
	}
	return changes, nil
}

// credential returns a copy of the new password's credential for a mechanism.
func (c PasswordChange) credential(m Mechanism) (*Credential, error) {
	given := c.Credentials[m]
	if given == nil {
		return nil, fmt.Errorf("the new password lacks a credential for %s", m)
	}

	next := *given
	next.Old = nil
	return &next, next.Valid(m)
}
