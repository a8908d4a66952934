package node

import (
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/auth"
)

// declaredIterations marks the credentials that came from config.Node.Users. Being a part of the
// credential, the mark is in every backup, and ends when an administrator sets another password.
const declaredIterations = auth.MinIterations + 7

// declaredChanges sets the passwords that differ, and deletes the users that are no longer declared.
// passwords is nil on a node without a listener for logins, which says nothing about users.
func declaredChanges(passwords map[string]string, users *auth.Users) (changes []auth.UserChange, err error) {
	if passwords == nil {
		return nil, nil
	}
	for _, name := range slices.Sorted(maps.Keys(passwords)) {
		if users.Has(name) && auth.CheckPassword(name, passwords[name], users) == nil {
			continue
		}
		for _, m := range []auth.Mechanism{auth.SCRAM256, auth.SCRAM512} {
			credential, err := auth.NewCredential(m, passwords[name], declaredIterations)
			if err != nil {
				return nil, err
			}
			changes = append(changes, auth.UserChange{User: name, Mechanism: m, Credential: credential})
		}
	}
	for _, name := range users.Names() {
		for _, m := range users.Mechanisms(name) {
			if passwords[name] == "" && users.Credential(name, m).Iterations == declaredIterations {
				changes = append(changes, auth.UserChange{User: name, Mechanism: m})
			}
		}
	}
	return changes, nil
}
