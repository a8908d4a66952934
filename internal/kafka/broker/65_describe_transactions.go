package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DescribeTransactions (key 65), 0. KIP-664.
//
// The coordinator of a transactional id answers. It leaves out topics that the client may not
// describe.

func init() {
	serve(api{
		key: 65, min: 0, max: 0, handle: handleDescribeTransactions,
		access:    []need{{auth.Describe, auth.TransactionalID}, {auth.Describe, auth.Topic}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

func handleDescribeTransactions(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DescribeTransactionsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeTransactionsResponse)
	ids := unique(req.TransactionalIDs)
	resp.TransactionStates = make([]kmsg.DescribeTransactionsResponseTransactionState, len(ids))
	_, outdated := b.env.ImageWith(ctx, rc, func(img *metadata.Image) bool { return img.Topics.At(txn.Topic) != nil })
	return resp, request.Collect(b.env, ctx, rc, resp.TransactionStates, func(i int, out *kmsg.DescribeTransactionsResponseTransactionState) (size int64) {
		if err := b.describeTransaction(ctx, rc, ids[i], outdated, out); err != nil {
			*out = kmsg.NewDescribeTransactionsResponseTransactionState()
			out.TransactionalID = ids[i]
			out.ErrorCode, _ = b.env.Refusal(rc, err)
		}
		for _, t := range out.Topics {
			size += int64(itemBytes + len(t.Topic) + 4*len(t.Partitions))
		}
		return size
	})
}

// describeTransaction describes one id. outdated says that txn.Topic may exist although this node's
// metadata lacks it.
func (b *Broker) describeTransaction(
	ctx context.Context, rc *request.Context, id string, outdated bool,
	out *kmsg.DescribeTransactionsResponseTransactionState,
) error {
	may := b.guard.Permit(rc.Subject, auth.Describe, auth.TransactionalID, id)
	switch {
	case !may.Given():
		return kerr.TransactionalIDAuthorizationFailed
	case id == "":
		return kerr.InvalidRequest
	case outdated:
		return txn.ErrNotAvailable
	case b.coordinators.transactions == nil || b.env.Cluster.Image().Topics.At(txn.Topic) == nil:
		return kerr.TransactionalIDNotFound
	}
	ask := kmsg.NewPtrDescribeTransactionsRequest()
	ask.TransactionalIDs = []string{id}
	answer, forwarded, err := b.router.routeTransaction(ctx, rc, may, id, ask)
	if err != nil {
		return err
	}
	if forwarded {
		got := answer.(*kmsg.DescribeTransactionsResponse).TransactionStates
		if len(got) != 1 {
			return kerr.UnknownServerError
		}
		*out = got[0]
	} else {
		d, err := request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(txn.Description, error)) {
			b.coordinators.transactions.Describe(id, done)
		})
		if err != nil {
			return err
		}
		describe(&d, out)
	}
	seen := out.Topics[:0]
	for _, t := range out.Topics {
		if b.guard.Sees(rc.Subject, auth.Describe, auth.Topic, t.Topic) {
			seen = append(seen, t)
		}
	}
	out.Topics = seen
	return nil
}

func describe(d *txn.Description, out *kmsg.DescribeTransactionsResponseTransactionState) {
	out.TransactionalID, out.State, out.TimeoutMillis, out.StartTimestamp = d.ID, d.State.String(), d.TimeoutMs, d.Started
	out.ProducerID, out.ProducerEpoch = d.ProducerID, d.Epoch
	for _, p := range d.Partitions {
		n := len(out.Topics)
		if n == 0 || out.Topics[n-1].Topic != p.Topic {
			out.Topics = append(out.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: p.Topic})
			n++
		}
		out.Topics[n-1].Partitions = append(out.Topics[n-1].Partitions, p.Index)
	}
	for i := range out.Topics { // A topic that was created again during the transaction shares an entry with the old one.
		slices.Sort(out.Topics[i].Partitions)
		out.Topics[i].Partitions = slices.Compact(out.Topics[i].Partitions)
	}
}
