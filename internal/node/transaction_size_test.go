package node

import (
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// The record of a decision is a few bytes longer than that of the ongoing transaction. The longest
// transaction that can begin must be able to end, whatever message.max.bytes is.
func TestTheLongestTransactionCanEnd(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	const limit = 300
	n := newTestNode(t, 1)
	n.start()
	c, ctx := client(t, []*testNode{n}), longContext(t)
	createTopics(t, c, 1, 1, "t")
	set := []kadm.AlterConfig{{Name: "message.max.bytes", Value: kadm.StringPtr(strconv.Itoa(limit))}}
	if r, err := kadm.NewClient(c).AlterBrokerConfigs(ctx, set); err != nil || r[0].Err != nil {
		t.Fatal(r, err)
	}
	for length := limit; length > 0; length-- {
		id := strings.Repeat("x", length)
		init := kmsg.NewPtrInitProducerIDRequest()
		init.TransactionalID, init.TransactionTimeoutMillis = &id, 600_000
		p, err := init.RequestWith(ctx, c)
		if err != nil {
			t.Fatal(err)
		}
		if p.ErrorCode != 0 {
			continue
		}
		add := kmsg.NewPtrAddPartitionsToTxnRequest()
		add.TransactionalID, add.ProducerID, add.ProducerEpoch = id, p.ProducerID, p.ProducerEpoch
		add.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0}}}
		added, err := add.RequestWith(ctx, c)
		if err != nil {
			t.Fatal(err)
		}
		if added.Topics[0].Partitions[0].ErrorCode != 0 {
			continue
		}
		if length == limit {
			t.Fatal("a transaction above message.max.bytes has begun")
		}
		end := kmsg.NewPtrEndTxnRequest()
		end.TransactionalID, end.ProducerID, end.ProducerEpoch = id, p.ProducerID, p.ProducerEpoch
		ended, err := end.RequestWith(ctx, c)
		if err == nil {
			err = kerr.ErrorForCode(ended.ErrorCode)
		}
		if err != nil {
			t.Fatalf("a transaction with an id of %d bytes has begun, and its abort fails: %v", length, err)
		}
		return
	}
	t.Fatal("no transaction can begin")
}
