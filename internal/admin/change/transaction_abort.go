package change

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// maxShownPartitions is how many partitions of a transaction a plan lists.
const maxShownPartitions = 100

// AbortTransaction fences the producer of a transactional id, which aborts its open transaction.
type AbortTransaction struct {
	ID string
	// Started, unless it is empty, must equal the open transaction's client.TransactionDetail.Started.
	Started string
}

// Plan implements Change.
func (a AbortTransaction) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	d, err := c.DescribeTransaction(ctx, a.ID)
	if err != nil {
		return nil, fmt.Errorf("transactional id %s: %w", a.ID, err)
	}
	if a.Started != "" && (d.Started == nil || *d.Started != a.Started) {
		return nil, fmt.Errorf("%s has no open transaction that started at %s: it may have ended", a.ID, a.Started)
	}

	p := &Plan{Final: true, Idle: d.Started == nil, Basis: d}
	p.Data = d
	p.execute = func(ctx context.Context) (Report, error) { return Report{}, c.Fence(ctx, a.ID) }
	p.measure = func(ctx context.Context) {
		p.block(c.Require(ctx, client.Need{Operation: auth.Write, Type: auth.TransactionalID, Name: a.ID}))
	}
	if p.Idle {
		p.say("%s has no open transaction. Only its producer would be fenced.", a.ID)
		return p, nil
	}

	p.Exact = AbortTransaction{a.ID, *d.Started}
	p.Command = commandOn("txn abort", []string{a.ID}, "--started", *d.Started)
	p.say("The open transaction of %s will be aborted. Its producer can't write any more until it starts again.", a.ID)
	p.Losses = []string{fmt.Sprintf("Its records in %s are discarded, unless its commit is already decided.",
		counted(len(d.Partitions), "partition"))}
	p.Head = []string{"Topic", "Partition#"}
	for _, partition := range d.Partitions[:min(len(d.Partitions), maxShownPartitions)] {
		p.row(partition.Topic, partition.Partition)
	}
	return p, nil
}

// AbortHanging aborts the transaction that begins at an offset of a partition, without its coordinator.
type AbortHanging struct {
	Topic     string
	Partition int32
	Start     int64
}

// Plan implements Change.
func (a AbortHanging) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	name := client.PartitionName(a.Topic, a.Partition)
	producers, err := c.OpenProducers(ctx, a.Topic, []int32{a.Partition})
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(producers, func(p client.OpenTransaction) bool { return p.Start == a.Start })
	if i < 0 {
		return nil, fmt.Errorf("no open transaction begins at offset %d of %s: chronik txn find-hanging lists them",
			a.Start, name)
	}
	producer := producers[i]

	p := &Plan{Command: []string{"txn", "abort", "--topic", a.Topic, "--partition", strconv.Itoa(int(a.Partition)),
		"--start-offset", strconv.FormatInt(a.Start, 10)}}
	p.Losses = []string{fmt.Sprintf("The records of producer %d from offset %d of %s on are discarded, "+
		"even if it commits them.", producer.ProducerID, a.Start, name)}
	p.measure = func(ctx context.Context) { p.block(c.Require(ctx, client.OnCluster(auth.Alter))) }
	p.execute = func(ctx context.Context) (Report, error) {
		return Report{}, client.Needing(a.writeMarker(ctx, c, producer), client.OnCluster(auth.Alter))
	}
	return p, nil
}

func (a AbortHanging) writeMarker(ctx context.Context, c *client.Cluster, p client.OpenTransaction) error {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: p.ProducerID, ProducerEpoch: p.Epoch, CoordinatorEpoch: max(p.CoordinatorEpoch, 0),
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: a.Topic, Partitions: []int32{a.Partition}}},
	}}
	resp, err := req.RequestWith(ctx, c.Client)
	if err != nil {
		return err
	}

	for _, marker := range resp.Markers {
		for _, topic := range marker.Topics {
			for _, partition := range topic.Partitions {
				if err := kerr.ErrorForCode(partition.ErrorCode); err != nil {
					return Refusal{client.PartitionName(a.Topic, a.Partition), err}
				}
			}
		}
	}
	return nil
}
