package auth

import "testing"

func TestPasswordCacheKnowsOnlyThePresentPassword(t *testing.T) {
	const added = "\x00alice\x00secret"
	users := usersOf(t, SCRAM512, "alice", "secret")
	cache := NewPasswordCache()
	if cache.KnownPlain([]byte(added), users) != nil {
		t.Fatal("an empty cache knows a password")
	}
	cache.AddPlain([]byte(added), users)

	for _, c := range []struct {
		name, token string
		users       *Users
		want        bool
	}{
		{"the same token", added, users, true},
		{"her own authorization id", "alice" + added, users, true},
		{"another authorization id", "root" + added, users, false},
		{"another password", "\x00alice\x00Secret", users, false},
		{"another user", "\x00bob\x00secret", usersOf(t, SCRAM512, "bob", "secret"), false},
		{"a malformed token", added + "\x00", users, false},
		{"after a change of the password", added, usersOf(t, SCRAM512, "alice", "new"), false},
		{"after the user's deletion", added, users.With(nil, UserChange{"alice", SCRAM512, nil}), false},
	} {
		if got := cache.KnownPlain([]byte(c.token), c.users) != nil; got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
