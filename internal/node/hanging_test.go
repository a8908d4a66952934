package node

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/txn"
)

// A transaction is open. Its partition's leader does not end it as long as a coordinator knows it.
// Then __transaction_state is lost, and the leader does. A node that is down keeps it neither from
// asking nor from ending.
func TestATransactionEndsIfNoCoordinatorKnowsIt(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t, 3, steady)
	startAll(nodes)
	createTopics(t, client(t, nodes), 1, 3, "t")
	c := client(t, nodes, kgo.TransactionalID("writer"))
	if err := c.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := c.ProduceSync(testContext(t), &kgo.Record{Topic: "t", Value: []byte("open")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	nodes[2].stop()
	// end has the leader look at the transaction, and returns whether it has ended it.
	end := func() (ended bool) {
		eventually(t, func() error {
			for _, n := range nodes[:2] {
				core := n.core.Load()
				p, ok := core.partitions.Lookup("t", 0)
				if !ok || p.Leading() == 0 || len(p.OpenTransactions()) != 1 {
					continue
				}
				var err error
				ended, err = core.broker.EndHanging(testContext(t), p.Group(), p.OpenTransactions()[0])
				return err
			}
			return fmt.Errorf("no node leads the partition with its transaction")
		})
		return ended
	}
	if end() {
		t.Fatal("it was ended although its coordinator knows it")
	}
	eventually(t, func() error {
		return nodes[0].core.Load().controller.DeleteTopics(testContext(t), []controller.TopicKey{{Name: txn.Topic}})[0].Err
	})
	if !end() {
		t.Error("it is still open, and no coordinator knows it")
	}
}
