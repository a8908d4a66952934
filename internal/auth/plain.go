package auth

import (
	"crypto/subtle"
	"errors"
	"strings"
)

// errPlain refuses a token that does not conform to RFC 4616.
var errPlain = errors.New("malformed PLAIN token: it has three parts with zero bytes between them")

// CheckPlain checks the token of the mechanism PLAIN (RFC 4616) against the credentials of the
// users, and returns the user's name. It takes milliseconds of CPU time, for unknown users too. The
// error matches ErrCredentials if the token was understood and is refused.
func CheckPlain(token []byte, users *Users) (user string, err error) {
	as, user, password, ok := splitPlain(token)
	if !ok {
		return "", errPlain
	}
	if err := CheckPassword(user, password, users); err != nil {
		return "", err
	}
	if as != "" && as != user {
		return "", ErrCredentials
	}
	return user, nil
}

// PlainUser returns the user that a token of PLAIN claims, or "" if it names none.
func PlainUser(token []byte) string {
	_, user, _, _ := splitPlain(token)
	return user
}

func splitPlain(token []byte) (as, user, password string, ok bool) {
	if len(token) > maxSCRAM {
		return "", "", "", false
	}
	parts := strings.Split(string(token), "\x00")
	if len(parts) != 3 || parts[1] == "" || parts[2] == "" {
		return "", "", "", false
	}
	return parts[0], parts[1], parts[2], true
}

// CheckPassword checks the password of a user against the user's credential for either mechanism of
// SCRAM. It takes milliseconds of CPU time, for unknown users too. The error matches
// ErrCredentials.
func CheckPassword(user, password string, users *Users) error {
	mechanism, c := users.strongest(user)
	known := c != nil
	if !known {
		c = users.decoy(user, mechanism)
	}
	if !c.Check(mechanism, password) || !known {
		return ErrCredentials
	}
	return nil
}

// strongest returns the credential by which a user's password is checked, nil if there is none.
func (u *Users) strongest(user string) (Mechanism, *Credential) {
	c := u.Credential(user, SCRAM512)
	if weaker := u.Credential(user, SCRAM256); c == nil && weaker != nil {
		return SCRAM256, weaker
	}
	return SCRAM512, c
}

// ClientKey derives SCRAM's ClientKey from a user's password. Nodes store only the hash of this
// key. The result is nil if there is no such user. It takes milliseconds of CPU time.
func (u *Users) ClientKey(user, password string) []byte {
	m, c := u.strongest(user)
	if c == nil {
		return nil
	}
	salted, err := m.salted(password, c.Salt, c.Iterations)
	if err != nil {
		return nil
	}
	return m.mac(salted, "Client Key")
}

// Proves reports whether a key is the ClientKey of a user's present password.
func (u *Users) Proves(user string, key []byte) bool {
	m, c := u.strongest(user)
	return c != nil && subtle.ConstantTimeCompare(m.sum(key), c.StoredKey) == 1
}
