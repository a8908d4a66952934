package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// startedWith is a node with a static configuration.
type startedWith struct {
	request.Cluster
	static map[string]string
}

func (s startedWith) StaticConfigs() map[string]string { return s.static }

// Only node 1 was started with the super user, as when administrator access is recovered. Node 2 coordinates the ids.
func TestASuperUserOfOneNodeListsTheTransactionsOfAll(t *testing.T) {
	const ids = 3
	coordinator := withTransactionalIDs(t, &promptLog{}, "", ids).coordinators.transactions
	f := newFleet(t, 2, func(id int32, c *Config) {
		c.Transactions = coordinator
		if id == 1 {
			c.Cluster = startedWith{c.Cluster, map[string]string{config.SuperUsers: "User:ANONYMOUS"}}
		}
	})
	f.topic(txn.Topic, 1, 2)
	f.addUser("ann", "x")

	for _, mode := range []string{config.AuthorizerOff, config.AuthorizerEnforce} {
		f.set(config.AuthorizerMode, mode)
		resp := ask[*kmsg.ListTransactionsResponse](f.nodes[1].dial(t, "one"), 0, kmsg.NewPtrListTransactionsRequest())
		if len(resp.TransactionStates) != ids {
			t.Errorf("ACL mode %s: %d of %d ids are listed, error %d", mode, len(resp.TransactionStates), ids, resp.ErrorCode)
		}
	}
}
