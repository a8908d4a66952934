package auth

import (
	"bytes"
	"cmp"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"maps"
	"math"
	"math/big"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/base/cow"
)

// Credential checks a user's password without holding it (RFC 5802). An attacker with a stolen
// credential can guess passwords, but can't authenticate with it.
type Credential struct {
	Salt                 []byte
	StoredKey, ServerKey []byte
	Iterations           int
	// Old is nil unless the credential was set by a rotation.
	Old *OldPassword
}

// Valid returns an error if the credential is invalid for a mechanism.
func (c *Credential) Valid(m Mechanism) error {
	switch {
	case !m.Valid():
		return fmt.Errorf("%s is not a SCRAM mechanism", m)
	case c.Iterations < MinIterations || c.Iterations > MaxIterations:
		return fmt.Errorf("%d iterations: %d to %d are allowed", c.Iterations, MinIterations, MaxIterations)
	case len(c.Salt) == 0 || len(c.Salt) > maxSalt:
		return fmt.Errorf("a salt of %d bytes: 1 to %d are allowed", len(c.Salt), maxSalt)
	case len(c.StoredKey) != m.size() || len(c.ServerKey) != m.size():
		return fmt.Errorf("keys of %d and %d bytes: %s has %d", len(c.StoredKey), len(c.ServerKey), m, m.size())
	case c.Old != nil:
		return c.old().Valid(m)
	}
	return nil
}

// Same says whether two credentials exist and check the same password with the same salt.
func (c *Credential) Same(o *Credential) bool {
	return c != nil && o != nil && bytes.Equal(c.StoredKey, o.StoredKey)
}

const (
	maxSalt = 1 << 10
	maxUser = maxPrincipal - len("User:")
)

// CheckUserName returns an error if a user name is invalid.
func CheckUserName(name string) error {
	switch {
	case name == "":
		return errors.New("the name of the user is empty")
	case len(name) > maxUser:
		return fmt.Errorf("the name of the user has %d bytes, and the limit is %d", len(name), maxUser)
	case !utf8.ValidString(name):
		return errors.New("the name of the user is not UTF-8")
	}
	return nil
}

// Users are the users of a cluster. Each has a credential for each mechanism that it may use. The
// set never changes. The nil set is empty.
type Users struct {
	// Secret is the key from which the decoy salts for unknown users are derived. All nodes must derive the same salts.
	Secret []byte
	by     cow.Map[string, userEntry]
	forms  map[form]int // the number of credentials of each form, for decoy
	ended  []EndedLogin // the revoked console sessions, sorted by Ends and ID
	now    time.Time    // see AsOf
}

type userEntry struct {
	account     *Account
	oldAccount  *Account // that of Credential.Old; never nil
	credentials map[Mechanism]*Credential
}

// Account stands for a user's password in the connections that have authenticated with it. They are served for as long
// as the user has that Account. A PasswordChange gives the user another one, and so does a deletion with a new creation.
// Kafka's API does not, because it can't tell another password from the same one with a new salt.
//
// Accounts are compared as pointers. They exist in a node's memory only, like the connections that refer to them.
type Account struct {
	_ byte // pointers to values without a size may be equal
}

// Account returns the account of a user's present password, nil if there is no such user.
func (u *Users) Account(name string) *Account {
	if u == nil {
		return nil
	}
	return u.by.At(name).account
}

// Succeeding returns a copy of u that reuses the Accounts of the set earlier. It is used when the changes between the
// two sets are unknown. A password keeps its account if it has kept a credential. Any other one may have been replaced.
func (u *Users) Succeeding(earlier *Users) *Users {
	if u == nil || earlier == nil {
		return u
	}
	next, by := *u, u.by.Edit()
	for name, now := range u.by.All() {
		for m, c := range now.credentials {
			now.account = cmp.Or(earlier.accountWith(name, m, c), now.account)
			now.oldAccount = cmp.Or(earlier.accountWith(name, m, c.old()), now.oldAccount)
		}
		by.Put(name, now)
	}
	next.by = by.Map()
	return &next
}

// EndedLogin is a console session that was revoked before its expiry. It is remembered until Ends, its
// original expiry in Unix seconds.
type EndedLogin struct {
	ID   string
	Ends int64
}

// maxEnded bounds the revoked sessions that are remembered. The one that expires first is dropped
// first.
const maxEnded = 10_000

// Ended returns the revoked console sessions.
func (u *Users) Ended() []EndedLogin { return u.ended }

// LoginEnded reports whether a console session was revoked.
func (u *Users) LoginEnded(l EndedLogin) bool {
	_, ended := slices.BinarySearchFunc(u.ended, l, compareEnded)
	return ended
}

func compareEnded(a, b EndedLogin) int {
	return cmp.Or(cmp.Compare(a.Ends, b.Ends), strings.Compare(a.ID, b.ID))
}

// WithEnded returns a copy in which the given console sessions are revoked. now is in Unix seconds.
func (u *Users) WithEnded(logins []EndedLogin, now int64) *Users {
	if len(logins) == 0 {
		return u
	}
	next := *u
	next.ended = slices.DeleteFunc(slices.Concat(u.ended, logins), func(l EndedLogin) bool { return l.Ends <= now })
	slices.SortFunc(next.ended, compareEnded)
	next.ended = slices.Compact(next.ended)
	next.ended = next.ended[max(len(next.ended)-maxEnded, 0):]
	return &next
}

// UserChange sets the credential of a user for one mechanism, or removes it if Credential is nil.
type UserChange struct {
	User       string
	Mechanism  Mechanism
	Credential *Credential
}

// Len returns the number of users.
func (u *Users) Len() int {
	if u == nil {
		return 0
	}
	return u.by.Len()
}

// Names returns all users, sorted.
func (u *Users) Names() []string {
	if u == nil {
		return nil
	}
	return slices.Sorted(u.by.Keys())
}

// Unsorted yields the names of all users without copying them, in any order.
func (u *Users) Unsorted() iter.Seq[string] {
	if u == nil {
		u = &Users{}
	}
	return u.by.Keys()
}

// Has says whether there is a user of that name.
func (u *Users) Has(name string) bool { return u != nil && u.of(name) != nil }

func (u *Users) of(name string) map[Mechanism]*Credential { return u.by.At(name).credentials }

// Credential returns a user's credential for a mechanism, or nil.
func (u *Users) Credential(name string, m Mechanism) *Credential {
	if u == nil {
		return nil
	}
	return u.of(name)[m]
}

// Mechanisms returns the mechanisms for which a user has a credential, in order.
func (u *Users) Mechanisms(name string) []Mechanism {
	if u == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(u.of(name)))
}

// With returns the users after some changes. secret becomes the Secret of the first set; later ones
// keep theirs.
func (u *Users) With(secret []byte, changes ...UserChange) *Users {
	next := &Users{Secret: secret}
	if u != nil {
		*next = *u
	}
	if next.forms = maps.Clone(next.forms); next.forms == nil {
		next.forms = map[form]int{}
	}
	by := next.by.Edit()
	for _, c := range changes {
		entry := by.At(c.User)
		if entry.account == nil {
			entry = userEntry{new(Account), new(Account), map[Mechanism]*Credential{}}
		}
		mine := maps.Clone(entry.credentials)
		entry.credentials = mine
		if old := mine[c.Mechanism]; old != nil {
			if f := formOf(c.Mechanism, old); next.forms[f] > 1 {
				next.forms[f]--
			} else {
				delete(next.forms, f)
			}
		}
		if c.Credential != nil {
			mine[c.Mechanism] = c.Credential
			next.forms[formOf(c.Mechanism, c.Credential)]++
		} else {
			delete(mine, c.Mechanism)
		}
		if len(mine) > 0 {
			by.Put(c.User, entry)
		} else {
			by.Delete(c.User)
		}
	}
	next.by = by.Map()
	return next
}

// form has the parts of a credential that a client sees when it begins to authenticate.
type form struct {
	mechanism  Mechanism
	iterations int
	// salt is the length of the salt in bytes, 0 for one that Kafka's tools have made: the digits
	// of a random number, to base 36.
	salt int
}

// kafkaSaltBits is the size of the random number in a salt that Kafka's tools make.
const kafkaSaltBits = 130

func formOf(m Mechanism, c *Credential) form {
	f := form{m, c.Iterations, len(c.Salt)}
	if digits, ok := new(big.Int).SetString(string(c.Salt), 36); ok && digits.BitLen() <= kafkaSaltBits {
		f.salt = 0
	}
	return f
}

// decoy returns a credential that no password matches, so that an attacker can't enumerate user names.
// It looks like the credential of a real user. A name always gets the same decoy, unless users with
// another form of credential are added or removed.
func (u *Users) decoy(name string, m Mechanism) *Credential {
	var secret []byte
	as := form{m, MinIterations, SaltBytes}
	if u != nil {
		secret = u.Secret
	}
	derive := func(purpose string, n int) []byte {
		out, _ := hkdf.Key(sha256.New, secret, nil, purpose+m.String()+" "+name, n) // fails for more than 8 KiB
		return out
	}
	if u != nil {
		as = u.someForm(as, binary.BigEndian.Uint64(derive("form ", 8)))
	}
	salt := derive("salt ", cmp.Or(as.salt, (kafkaSaltBits+7)/8))
	if as.salt == 0 {
		number := new(big.Int).SetBytes(salt)
		salt = []byte(number.Rsh(number, uint(len(salt)*8-kafkaSaltBits)).Text(36))
	}
	return &Credential{Salt: salt, StoredKey: make([]byte, m.size()), ServerKey: make([]byte, m.size()), Iterations: as.iterations}
}

// someForm uses the number chosen to pick the form of one of the users' credentials for other.mechanism. Common forms
// are picked more often. If there is no such credential, it returns other.
func (u *Users) someForm(other form, chosen uint64) form {
	var forms []form
	total := 0
	for f, n := range u.forms {
		if f.mechanism == other.mechanism {
			forms, total = append(forms, f), total+n
		}
	}
	if total == 0 {
		return other
	}
	slices.SortFunc(forms, func(a, b form) int {
		return cmp.Or(cmp.Compare(a.salt, b.salt), cmp.Compare(a.iterations, b.iterations))
	})
	// Each form gets a contiguous part of the range of chosen, so that adding a user changes the form of only a few
	// decoys.
	at := float64(chosen) / math.MaxUint64 * float64(total)
	for _, f := range forms {
		if at -= float64(u.forms[f]); at < 0 {
			return f
		}
	}
	return forms[len(forms)-1]
}
