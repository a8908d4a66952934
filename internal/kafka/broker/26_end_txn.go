package broker

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// EndTxn (key 26), 0–5.
//
// v2  PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH
// v3  flexible
// v4  TRANSACTION_ABORTABLE (KIP-890)
// v5  each transaction has an epoch of its own: the answer has the next one (KIP-890)
//
// The answer comes once the decision is in the log of __transaction_state. The markers follow.
// Meanwhile the next request of the producer waits (package txn).

func init() {
	serve(api{
		key: 26, min: 0, max: 5, handle: handleEndTxn,
		access:    []need{{auth.Write, auth.TransactionalID}},
		audit:     audit.Producing,
		forwarded: true,
	})
}

func handleEndTxn(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.EndTxnRequest)
	resp := kmsg.NewPtrEndTxnResponse()
	var answer kmsg.Response
	var forwarded bool
	var err error
	may := b.guard.Permit(rc.Subject, auth.Write, auth.TransactionalID, req.TransactionalID)
	switch {
	case !may.Given():
		err = kerr.TransactionalIDAuthorizationFailed
	case req.TransactionalID == "":
		err = kerr.InvalidRequest
	default:
		answer, forwarded, err = b.router.routeTransaction(ctx, rc, may, req.TransactionalID, req)
	}
	if forwarded {
		return answer, nil
	}

	var next producerIdentity
	if err == nil {
		next, err = b.endTransaction(ctx, rc, req)
	}
	if err != nil {
		resp.ErrorCode, _ = b.env.Refusal(rc, fencedSince(rc, 2, err))
		resp.ProducerID, resp.ProducerEpoch = -1, -1
		return resp, nil
	}
	resp.ProducerID, resp.ProducerEpoch = next.id, next.epoch
	return resp, nil
}

// producerIdentity is a producer's id and epoch.
type producerIdentity struct {
	id    int64
	epoch int16
}

func (b *Broker) endTransaction(ctx context.Context, rc *request.Context, req *kmsg.EndTxnRequest) (producerIdentity, error) {
	ask := txn.EndRequest{
		ID: req.TransactionalID, ProducerID: req.ProducerID, Epoch: req.ProducerEpoch, Commit: req.Commit, Raises: rc.Version >= 5, NewProducerID: -1,
	}
	end := func() (producerIdentity, error) {
		return request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(producerIdentity, error)) {
			b.coordinators.transactions.End(ask, func(id int64, epoch int16, err error) { done(producerIdentity{id, epoch}, err) })
		})
	}
	next, err := end()
	if errors.Is(err, txn.ErrNeedsProducerID) {
		if ask.NewProducerID, err = b.producerIDs.allocate(ctx); err != nil {
			return next, txn.ErrNotAvailable
		}
		next, err = end()
	}
	return next, err
}
