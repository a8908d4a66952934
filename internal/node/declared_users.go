package node

import (
	"context"
	"errors"
)

// declareUsers syncs the cluster's users with those in the Kafka environment variables. Like createFirstUsers, it
// keeps retrying in the background if the cluster can't store the users yet.
func (n *Node) declareUsers(c *Core, d declaration) {
	if !n.cfg.KafkaEnv {
		return
	}
	wait, done := context.WithTimeout(n.ctx, firstUsersWait)
	n.wg.Go(func() {
		defer done()
		for warned := false; n.ctx.Err() == nil; pause(n.ctx, firstUsersPause) {
			err := n.changeDeclaredUsers(c, d)
			if err == nil {
				return
			}
			if !warned {
				n.log.Warn("could not store the users from the Kafka environment variables; retrying", "error", err)
				warned = true
			}
		}
	})
	<-wait.Done()
}

func (n *Node) changeDeclaredUsers(c *Core, d declaration) error {
	changes, err := d.changes(c.broker.Guard().Users())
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
