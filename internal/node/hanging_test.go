package node

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// A transaction is open. Its partition's leader does not end it as long as a coordinator knows it.
// Then __transaction_state is lost, and the leader does. A node that is down keeps it neither from
// asking nor from ending.
func TestATransactionEndsIfNoCoordinatorKnowsIt(t *testing.T) {
	long.TestOrRace(t)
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
		poll.NoError(t, bound, func() error {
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
	poll.NoError(t, bound, func() error {
		return nodes[0].core.Load().controller.DeleteTopics(testContext(t), []controller.TopicKey{{Name: txn.Topic}})[0].Err
	})
	if !end() {
		t.Error("it is still open, and no coordinator knows it")
	}
}

// The transaction that the leader has looked at may end while the coordinators are asked, and its
// producer may begin the next one. The coordinators' answers say nothing about that one.
func TestTheNextTransactionDoesNotEndInPlaceOfAnOldOne(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 1, steady)
	startAll(nodes)
	createTopics(t, client(t, nodes), 1, 1, "t")
	c, core := client(t, nodes, kgo.TransactionalID("writer")), nodes[0].core.Load()
	begin := func() *partition.Partition {
		if err := c.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		if err := c.ProduceSync(testContext(t), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		p, _ := core.partitions.Lookup("t", 0)
		return p
	}
	old := begin().OpenTransactions()[0]
	if err := c.EndTransaction(testContext(t), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	p := begin()
	old.Epoch = p.OpenTransactions()[0].Epoch // Clients before KIP-890 keep their epoch.
	// No coordinator lists a transaction now, as between the two.
	poll.NoError(t, bound, func() error {
		return core.controller.DeleteTopics(testContext(t), []controller.TopicKey{{Name: txn.Topic}})[0].Err
	})
	var ended bool
	poll.NoError(t, bound, func() (err error) {
		ended, err = core.broker.EndHanging(testContext(t), p.Group(), old)
		return err
	})
	if open := p.OpenTransactions(); ended || len(open) != 1 {
		t.Errorf("ended: %v; open transactions: %v", ended, open)
	}
}
