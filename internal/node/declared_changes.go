package node

import (
	"errors"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/auth"
)

// declaredIterations is an unusual SCRAM iteration count that identifies the credentials which came from
// config.Node.Users. Because the count is part of the credential, it is in every backup, and it disappears when an
// administrator sets another password.
const declaredIterations = auth.MinIterations + 7

// declaration holds the users that a node's configuration declares at startup, as passwords by user name.
type declaration struct {
	// followed holds the users that are kept in sync with the configuration. It is nil on a node without a SASL
	// listener, and such a node changes no users.
	followed map[string]string
	// initial holds the users that are created only once. A later start does not undo an administrator's changes to
	// them.
	initial map[string]string
}

// newDeclaration returns the declaration for this start. users are the cluster's current users, or nil if it never
// had any. The initial users apply only in that case.
func newDeclaration(followed, initial map[string]string, users *auth.Users) declaration {
	if users != nil {
		initial = nil
	}
	return declaration{followed, initial}
}

// changes returns the credential changes that create the missing users, update the passwords that differ, and delete
// the users that are no longer declared.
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
