package auth

import (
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
	if users.ProvenBy(user, users.ClientKey(user, password)) == nil {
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
// key. It takes milliseconds of CPU time, for unknown users too.
func (u *Users) ClientKey(user, password string) []byte {
	m, c := u.strongest(user)
	if c == nil {
		c = u.decoy(user, m)
	}

	_, key, _ := DeriveCredential(m, password, c.Salt, c.Iterations) // After an error the key is nil, and proves nothing.
	return key
}

// ProvenBy returns the account of the user's valid password that has a ClientKey, or nil if there is none.
func (u *Users) ProvenBy(user string, clientKey []byte) *Account {
	m, _ := u.strongest(user)
	for _, p := range u.passwords(user, m) {
		if clientKey != nil && p.provenBy(m, clientKey) {
			return p.account
		}
	}
	return nil
}
