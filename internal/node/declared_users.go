package node

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/auth"
)

// declaredIterations marks the credentials that came from config.Node.Users. Being a part of the
// credential, the mark is in every backup, and ends when an administrator sets another password.
const declaredIterations = auth.MinIterations + 7

// declareUsers makes the cluster's users follow those in Kafka's variables. Like createFirstUsers, it
// goes on in the background if the cluster can't take them yet.
func (n *Node) declareUsers(c *Core) {
	if !n.cfg.KafkaEnv {
		return
	}
	wait, done := context.WithTimeout(n.ctx, firstUsersWait)
	n.wg.Go(func() {
		defer done()
		for warned := false; n.ctx.Err() == nil; pause(n.ctx, firstUsersPause) {
			err := n.changeDeclaredUsers(c)
			if err == nil {
				return
			}
			if !warned {
				n.log.Warn("the users in Kafka's variables could not be stored yet, and the node tries again", "error", err)
				warned = true
			}
		}
	})
	<-wait.Done()
}

func (n *Node) changeDeclaredUsers(c *Core) error {
	changes, err := declaredChanges(n.cfg.Users, c.metadata.Image().Users)
	if err != nil || len(changes) == 0 {
		return err
	}
	for i, result := range c.controller.ChangeUsers(n.ctx, changes) {
		if change := changes[i]; result.Err == nil {
			n.audit.Changed("a user's credential was changed", "by", "--kafka-env",
				"user", change.User, "mechanism", change.Mechanism, "deleted", change.Credential == nil)
		}
		err = errors.Join(err, result.Err)
	}
	return err
}

// declaredChanges sets the passwords that differ, and deletes the users that are no longer declared.
func declaredChanges(passwords map[string]string, users *auth.Users) (changes []auth.UserChange, err error) {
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
