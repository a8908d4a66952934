package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// AddOffsetsToTxn (key 25), 0–4.
//
// v2  PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH
// v3  flexible
// v4  TRANSACTION_ABORTABLE (KIP-890)
//
// It adds the group's partition of __consumer_offsets to the transaction. Clients of
// TxnOffsetCommit v5 need no such request.

func init() {
	serve(api{
		key: 25, min: 0, max: 4, handle: handleAddOffsetsToTxn,
		access:    []need{{auth.Write, auth.TransactionalID}, {auth.Read, auth.Group}},
		audit:     audit.Producing,
		forwarded: true,
	})
}

func handleAddOffsetsToTxn(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.AddOffsetsToTxnRequest)
	resp := kmsg.NewPtrAddOffsetsToTxnResponse()
	answer, forwarded, err := b.addOffsets(ctx, rc, req)
	if forwarded {
		return answer, nil
	}

	resp.ErrorCode, _ = b.env.Refusal(rc, fencedSince(rc, 2, err))
	return resp, nil
}

func (b *Broker) addOffsets(
	ctx context.Context, rc *request.Context, req *kmsg.AddOffsetsToTxnRequest,
) (answer kmsg.Response, forwarded bool, err error) {
	may := b.guard.Permit(rc.Subject, auth.Write, auth.TransactionalID, req.TransactionalID)
	switch {
	case !may.Given():
		return nil, false, kerr.TransactionalIDAuthorizationFailed
	case !b.guard.May(rc.Subject, auth.Read, auth.Group, req.Group):
		return nil, false, kerr.GroupAuthorizationFailed
	case req.TransactionalID == "":
		return nil, false, kerr.InvalidRequest
	}

	answer, forwarded, err = b.router.routeTransaction(ctx, rc, may, req.TransactionalID, req)
	if forwarded || err != nil {
		return answer, forwarded, err
	}

	waiting, cancel := clock.WithTimeout(ctx, b.env.Clock, b.cfg.AutoCreateWait)
	defer cancel()
	if err := b.coordinators.ensureOffsetsTopic(waiting); err != nil {
		return nil, false, err
	}
	img := b.env.Cluster.Image()
	p := b.coordinators.offsetsPartition(img, req.Group)
	if p == nil {
		return nil, false, txn.ErrNotAvailable
	}
	ask := txn.JoinRequest{
		ID: req.TransactionalID, ProducerID: req.ProducerID, Epoch: req.ProducerEpoch,
		Partitions: []txn.Partition{{Topic: group.Topic, ID: img.Topics.At(group.Topic).ID, Index: p.Index}},
	}
	_, err = request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(int64, error)) {
		b.coordinators.transactions.Join(ask, done)
	})
	return nil, false, err
}
