package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/produce"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// Produce (key 0), 3–13.
//
// v3   record batches v2
// v5   log start offset in the response
// v8   error records and message (KIP-467)
// v9   flexible
// v10  the new leader in the error (KIP-951), and with remote replication also for a forwarded batch
// v11  TRANSACTION_ABORTABLE (KIP-890)
// v12  transactions without AddPartitionsToTxn (KIP-890)
// v13  topic ids (KIP-516)
//
// acks=1 waits as acks=all does: an acknowledged record is on the disks of a majority. A request
// with acks=0 gets no answer; its connection is closed if it fails. Unknown topics are not created.
//
// Package produce does the work. When the request's timeout is over, the outcome of a batch is unknown
// (REQUEST_TIMED_OUT).

func init() {
	serve(api{
		key: 0, min: 3, max: 13, start: startProduce,
		inFrame:           true, // The batches are not copied.
		access:            []need{{auth.Write, auth.Topic}},
		audit:             audit.Producing,
		advertiseFromZero: true, // or librdkafka drops the compression (KAFKA-18659)
	})
}

// startProduce runs in the first stage, so that a connection's batches reach their partitions in the order of its
// requests. The second stage waits for their results.
func startProduce(c *conn, ctx context.Context, rc *request.Context, r kmsg.Request) (completeFunc, error) {
	return c.produce.Start(ctx, rc, r.(*kmsg.ProduceRequest)), nil
}

// HeldBackProducers returns producers whose small batches limit their throughput with remote replication.
func (b *Broker) HeldBackProducers() []produce.HeldBack { return b.produce.HeldBack() }
