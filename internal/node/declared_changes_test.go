package node

import (
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
)

func TestDeclaredUsersFollowTheVariables(t *testing.T) {
	type passwords = map[string]string
	byHand, err := auth.NewCredential(auth.SCRAM512, "h", auth.MinIterations)
	if err != nil {
		t.Fatal(err)
	}
	users := new(auth.Users).With(nil, auth.UserChange{User: "hand", Mechanism: auth.SCRAM512, Credential: byHand})
	for _, start := range []struct {
		what           string
		declared, want passwords
	}{
		{"the first start", passwords{"ann": "a", "bob": "b"}, passwords{"hand": "h", "ann": "a", "bob": "b"}},
		{"a node without logins", nil, passwords{"hand": "h", "ann": "a", "bob": "b"}},
		{"other variables", passwords{"ann": "new"}, passwords{"hand": "h", "ann": "new"}},
		{"the last user's removal", passwords{}, passwords{"hand": "h"}},
	} {
		changes, err := newDeclaration(start.declared, nil, users).changes(users)
		users = users.With(nil, changes...)
		if err != nil || users.Len() != len(start.want) {
			t.Fatalf("after %s the users are %v: %v", start.what, users.Names(), err)
		}
		for name, password := range start.want {
			if err := auth.CheckPassword(name, password, users); err != nil {
				t.Errorf("after %s, %s: %v", start.what, name, err)
			}
		}
	}
}

func TestInitialUsersAreCreatedOnce(t *testing.T) {
	var users *auth.Users
	start := func(initial map[string]string) {
		changes, err := newDeclaration(map[string]string{}, initial, users).changes(users)
		if err != nil {
			t.Fatal(err)
		}
		users = users.With(nil, changes...)
	}
	for _, initial := range []map[string]string{{"eve": "e"}, {"eve": "other"}, nil} {
		start(initial)
		if err := auth.CheckPassword("eve", "e", users); err != nil {
			t.Errorf("after a start with %v: %v", initial, err)
		}
	}
	users = users.With(nil, auth.UserChange{User: "eve", Mechanism: auth.SCRAM256}, auth.UserChange{User: "eve", Mechanism: auth.SCRAM512})
	start(map[string]string{"eve": "e"})
	if users.Has("eve") {
		t.Error("the deleted user is back")
	}
}
