package auth

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// passwordModel has one user on two nodes, and knows which passwords and connections must be valid. The second node
// learns of changes only through snapshots.
type passwordModel struct {
	t        *testing.T
	now      time.Time
	users    *Users
	follower *Users

	present, old int // the numbers of the passwords, 0 for none
	until        time.Time
	last         int // the last number of a password or a salt
	// era counts the changes that must end connections, and oldEra is that of the old password.
	era, oldEra int
	connections []modelConnection
}

type modelConnection struct {
	era        int
	account    *Account
	onFollower bool
}

const modelUser = "ann"

// salted stands in for the slow hash of a password and a salt.
func salted(password int, salt []byte) []byte { return fmt.Append(nil, password, salt) }

func (m *passwordModel) next() int {
	m.last++
	return m.last
}

func (m *passwordModel) rotating() bool {
	return m.old != 0 && (m.until.IsZero() || m.now.Before(m.until))
}

// change reports whether a change with a password is accepted.
func (m *passwordModel) change(action PasswordAction, password int, until time.Time) bool {
	c := PasswordChange{User: modelUser, Action: action, Until: until, Credentials: map[Mechanism]*Credential{}}
	for _, mechanism := range []Mechanism{SCRAM256, SCRAM512} {
		salt := fmt.Append(nil, m.next())
		if present := m.users.Credential(modelUser, mechanism); present != nil && action == RotatePassword {
			salt = present.Salt
		}
		c.Credentials[mechanism] = FromSalted(mechanism, salt, salted(password, salt), MinIterations)
	}

	changes, newAccount, err := c.Plan(m.users.AsOf(m.now))
	m.users = m.users.With(nil, changes...)
	if newAccount && err == nil {
		m.users = m.users.WithNewAccounts(modelUser)
	}
	return err == nil
}

func (m *passwordModel) expect(what string, got, want bool) {
	m.t.Helper()
	if got != want {
		m.t.Fatalf("%s: got %t, want %t, in %+v", what, got, want, m)
	}
}

func (m *passwordModel) step(random *rand.Rand) {
	var until time.Time
	if random.IntN(2) == 0 {
		until = m.now.Add(time.Duration(1+random.IntN(3)) * time.Hour)
	}

	switch random.IntN(7) {
	case 0:
		m.present, m.old, m.era = m.next(), 0, m.next()
		m.expect("a replacement", m.change(ReplacePassword, m.present, time.Time{}), true)
	case 1:
		password := m.next()
		possible := m.present != 0 && !m.rotating()
		m.expect("a rotation", m.change(RotatePassword, password, until), possible)
		if possible {
			m.old, m.oldEra, m.until = m.present, m.era, until
			m.present, m.era = password, m.next()
		}
	case 2:
		possible := m.present != 0 && (until.IsZero() || m.rotating())
		m.expect("an end", m.change(EndRotation, 0, until), possible)
		if possible && until.IsZero() {
			m.old = 0
		} else if possible {
			m.until = until
		}
	case 3: // Kafka's API sets the same password with new salts.
		if m.present != 0 && !m.rotating() {
			m.old = 0
			for _, mechanism := range []Mechanism{SCRAM256, SCRAM512} {
				salt := fmt.Append(nil, m.next())
				c := FromSalted(mechanism, salt, salted(m.present, salt), MinIterations)
				m.users = m.users.With(nil, UserChange{modelUser, mechanism, c})
			}
		}
	case 4:
		m.present, m.old, m.era = 0, 0, m.next()
		m.users = m.users.With(nil, UserChange{User: modelUser, Mechanism: SCRAM256}, UserChange{User: modelUser, Mechanism: SCRAM512})
	default:
		m.now = m.now.Add(time.Hour)
	}
}

// installSnapshot brings the follower up to date, as decoding an image does.
func (m *passwordModel) installSnapshot() {
	var changes []UserChange
	for _, mechanism := range m.users.Mechanisms(modelUser) {
		changes = append(changes, UserChange{modelUser, mechanism, m.users.Credential(modelUser, mechanism)})
	}
	m.follower = (*Users)(nil).With(nil, changes...).Succeeding(m.follower)
}

// check tries all passwords on a node, and checks its connections.
func (m *passwordModel) check(users *Users, onFollower bool) {
	users = users.AsOf(m.now)
	for password := 1; password <= m.last && m.present != 0; password++ {
		key := SCRAM512.mac(salted(password, users.Credential(modelUser, SCRAM512).Salt), "Client Key")
		account := users.ProvenBy(modelUser, key)
		m.expect(fmt.Sprint("the password ", password), account != nil, password == m.present || password == m.old && m.rotating())

		if password == m.present {
			m.connections = append(m.connections, modelConnection{m.era, account, onFollower})
		} else if account != nil {
			m.connections = append(m.connections, modelConnection{m.oldEra, account, onFollower})
		}
	}

	m.connections = slices.DeleteFunc(m.connections, func(c modelConnection) bool {
		if c.onFollower != onFollower {
			return false
		}
		served := c.account == users.Account(modelUser) || c.account == users.OldAccount(modelUser)
		valid := c.era == m.era || c.era == m.oldEra && m.rotating()
		// A snapshot can't tell new salts from a new password, so it may end a connection whose client then logs in again.
		m.expect(fmt.Sprint("a connection of the era ", c.era), served, valid && (served || !onFollower))
		return !served
	})
}

func TestOnlyValidPasswordsAndTheirConnectionsAreServed(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		m := &passwordModel{t: t, now: time.Unix(1e9, 0)}
		for range 30 {
			m.step(random)
			m.check(m.users, false)
			if random.IntN(3) == 0 {
				m.installSnapshot()
				m.check(m.follower, true)
			}
		}
	}
}

func TestASnapshotKeepsTheConnectionsOfARotation(t *testing.T) {
	m := &passwordModel{t: t, now: time.Unix(1e9, 0)}
	m.change(ReplacePassword, 1, time.Time{})
	m.installSnapshot()
	first := m.follower.Account(modelUser)

	m.change(RotatePassword, 2, time.Time{})
	m.installSnapshot()
	second := m.follower.Account(modelUser)
	m.expect("the old password keeps its account", m.follower.AsOf(m.now).OldAccount(modelUser) == first, true)
	m.expect("a set without a time has an old password", m.follower.OldAccount(modelUser) != nil, false)

	m.change(EndRotation, 0, time.Time{})
	m.installSnapshot()
	m.expect("the new password keeps its account", m.follower.Account(modelUser) == second && second != first, true)
}
