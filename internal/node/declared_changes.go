package node

import (
	"errors"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/auth"
)

// declaredIterations marks the credentials that came from config.Node.Users. Being a part of the
// credential, the mark is in every backup, and ends when an administrator sets another password.
const declaredIterations = auth.MinIterations + 7

// declaration has the passwords, by name, that one start of a node asks for.
type declaration struct {
	// followed users are kept in sync with the config. It is nil on a node without a SASL listener, which leaves
	// users unchanged.
	followed map[string]string
	// initial users are only created. Administrators then change or delete them permanently.
	initial map[string]string
}

// newDeclaration takes the cluster's users at the node's start, which are nil if it never had any.
func newDeclaration(followed, initial map[string]string, users *auth.Users) declaration {
	if users != nil {
		initial = nil
	}
	return declaration{followed, initial}
}

// changes sets the passwords that differ, and deletes the users that are no longer declared.
func (d declaration) changes(users *auth.Users) (changes []auth.UserChange, err error) {
	if d.followed == nil {
		return nil, nil
	}
	var errs []error
	set := func(name, password string, iterations int) {
		for _, m := range []auth.Mechanism{auth.SCRAM256, auth.SCRAM512} {
			credential, err := auth.NewCredential(m, password, iterations)
			errs = append(errs, err)
			changes = append(changes, auth.UserChange{User: name, Mechanism: m, Credential: credential})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(d.initial)) {
		if !users.Has(name) && d.followed[name] == "" {
			set(name, d.initial[name], auth.MinIterations)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(d.followed)) {
		if auth.CheckPassword(name, d.followed[name], users) != nil {
			set(name, d.followed[name], declaredIterations)
		}
	}
	for _, name := range users.Names() {
		for _, m := range users.Mechanisms(name) {
			if d.followed[name] == "" && users.Credential(name, m).Iterations == declaredIterations {
				changes = append(changes, auth.UserChange{User: name, Mechanism: m})
			}
		}
	}
	return changes, errors.Join(errs...)
}
