package auth

import (
	"crypto/subtle"
	"slices"
	"time"
)

// During a rotation a user has two passwords. A SCRAM server names one salt and one iteration count before the client
// proves its password, so the new credentials take those of the old ones.

// OldPassword has the keys of the password that a user had before a rotation.
type OldPassword struct {
	StoredKey, ServerKey []byte
	// Until is when the password ends, or zero if only a command ends it. It stays stored after that time.
	Until time.Time
}

// old returns the credential of the old password, whether or not that has ended. It is nil if there is none.
func (c *Credential) old() *Credential {
	if c == nil || c.Old == nil {
		return nil
	}
	return &Credential{Salt: c.Salt, Iterations: c.Iterations, StoredKey: c.Old.StoredKey, ServerKey: c.Old.ServerKey}
}

// AsOf returns the users at a time, which decides whether their old passwords have ended. A set that does not come from
// AsOf accepts no old password.
func (u *Users) AsOf(now time.Time) *Users {
	if u == nil {
		return nil
	}
	at := *u
	at.now = now
	return &at
}

// Rotation reports whether a user's old password is still valid, and returns OldPassword.Until.
func (u *Users) Rotation(name string) (until time.Time, running bool) {
	_, c := u.strongest(name)
	if c == nil || c.Old == nil || u.now.IsZero() {
		return time.Time{}, false
	}
	return c.Old.Until, c.Old.Until.IsZero() || u.now.Before(c.Old.Until)
}

// Rotating returns the sorted names of the users whose old password is still valid.
func (u *Users) Rotating() (names []string) {
	for name := range u.Unsorted() {
		if u.OldAccount(name) != nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// HasOldPasswords reports whether any credential has the keys of an old password, even of one that has ended.
func (u *Users) HasOldPasswords() bool {
	for name := range u.Unsorted() {
		for _, c := range u.of(name) {
			if c.Old != nil {
				return true
			}
		}
	}
	return false
}

// OldAccount returns the account of a user's old password while that is valid, and otherwise nil.
func (u *Users) OldAccount(name string) *Account {
	if _, running := u.Rotation(name); !running {
		return nil
	}
	return u.by.At(name).oldAccount
}

// password is a valid password of a user, for one mechanism.
type password struct {
	*Credential
	account *Account
}

// passwords returns the valid passwords of a user, the present one first. They have the same salt and iterations.
func (u *Users) passwords(name string, m Mechanism) []password {
	c := u.Credential(name, m)
	if c == nil {
		return nil
	}

	all := []password{{c, u.Account(name)}}
	if account := u.OldAccount(name); account != nil && c.Old != nil {
		all = append(all, password{c.old(), account})
	}
	return all
}

// HasStoredKey reports whether a key is the StoredKey of one of a user's valid passwords.
func (u *Users) HasStoredKey(name string, m Mechanism, key []byte) bool {
	matches := func(p password) bool { return subtle.ConstantTimeCompare(p.StoredKey, key) == 1 }
	return slices.ContainsFunc(u.passwords(name, m), matches)
}

// accountWith returns the account of the user's stored password that has a credential, or nil.
func (u *Users) accountWith(name string, m Mechanism, c *Credential) *Account {
	switch stored := u.Credential(name, m); {
	case c.Same(stored):
		return u.Account(name)
	case c.Same(stored.old()):
		return u.by.At(name).oldAccount
	}
	return nil
}

// WithNewAccounts returns a copy in which some users have new accounts. Their earlier ones stand for their old passwords
// from then on, and so end at once unless a rotation runs.
func (u *Users) WithNewAccounts(names ...string) *Users {
	next := *u
	by := u.by.Edit()
	for _, name := range names {
		if was := by.At(name); was.account != nil {
			by.Put(name, userEntry{account: new(Account), oldAccount: was.account, credentials: was.credentials})
		}
	}

	next.by = by.Map()
	return &next
}
