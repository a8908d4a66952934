package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/group"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/txn"
)

// Behind one address a node asks the others for what they coordinate. A node that is down
// coordinates nothing: others have taken over. A coordinator that can't be reached makes the list
// incomplete, which the client must learn.
func TestListsOfAllCoordinatorsAreCompleteOrAnError(t *testing.T) {
	f := newGroupFleet(t, 3)
	for _, n := range f.nodes {
		co, err := txn.New(txn.Config{
			Clock: clock.System{}, Partitions: func() int32 { return 0 }, Log: func(int32) (coord.Log, bool) { return nil, false },
			End: func(txn.Partition, partition.Ending, func(error)) {},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(co.Close)
		n.b.cfg.Transactions = co
	}
	f.topic(group.Topic, 1, 2)
	f.topic(txn.Topic, 1, 2)
	c := f.nodes[1].dial(t, "one")
	until(t, "the groups are loaded", func() bool { return ask[*kmsg.ListGroupsResponse](c, 0, kmsg.NewPtrListGroupsRequest()).ErrorCode == 0 })
	for dead, want := range map[int32]bool{3: true, 2: false} {
		f.edit(func() { clear(f.dead); f.dead[dead] = true })
		if got := ask[*kmsg.ListGroupsResponse](c, 0, kmsg.NewPtrListGroupsRequest()).ErrorCode; (got == 0) != want {
			t.Errorf("node %d is down, and node 2 coordinates all: groups are listed with error %d", dead, got)
		}
		if got := ask[*kmsg.ListTransactionsResponse](c, 0, kmsg.NewPtrListTransactionsRequest()).ErrorCode; (got == 0) != want {
			t.Errorf("node %d is down, and node 2 coordinates all: transactions are listed with error %d", dead, got)
		}
	}
}
