package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// InitProducerId (key 22), 0–5.
//
// v2  flexible
// v3  the producer's current id and epoch (KIP-360), which are used for transactions only
// v4  PRODUCER_FENCED; v5 KIP-890
//
// An idempotent producer gets an id that no producer had before, and epoch 0. A transactional one
// asks the coordinator of its transactional id, which fences all earlier producers with that id.

func init() {
	serve(api{
		key: 22, min: 0, max: 5, handle: handleInitProducerID,
		access:    []need{{auth.IdempotentWrite, auth.Cluster}, {auth.Write, auth.TransactionalID}},
		audit:     audit.Logs(audit.TransactionFenced),
		forwarded: true,
	})
}

func handleInitProducerID(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.InitProducerIDRequest)
	resp := kmsg.NewPtrInitProducerIDResponse()
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	if req.TransactionalID != nil {
		did := &effects{}
		resp = b.initTransactional(ctx, rc, req, did)
		b.logFencing(rc, req, kerr.ErrorForCode(resp.ErrorCode), did)
		return did.attach(rc, resp), nil
	}
	if !b.guard.MayProduceIdempotently(rc.Subject) {
		resp.ErrorCode, _ = b.env.Refusal(rc, kerr.ClusterAuthorizationFailed)
		return resp, nil
	}
	if (req.ProducerID < 0) != (req.ProducerEpoch < 0) {
		b.env.CountRefusal(rc, kerr.InvalidRequest) // the id and the epoch must be given together
		resp.ErrorCode = kerr.InvalidRequest.Code
		return resp, nil
	}
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.env.RequestTimeout)
	defer cancel()
	id, err := b.producerIDs.allocate(ctx)
	if err != nil {
		b.env.Logger.Warn("no producer id could be allocated; the client is told to try again", "error", err)
		// Clients retry this code.
		k := kerr.CoordinatorLoadInProgress
		b.env.CountRefusal(rc, k)
		resp.ErrorCode = k.Code
		return resp, nil
	}
	resp.ProducerID, resp.ProducerEpoch = id, 0
	return resp, nil
}

// initTransactional answers the request of a transactional producer.
func (b *Broker) initTransactional(
	ctx context.Context, rc *request.Context, req *kmsg.InitProducerIDRequest, did *effects,
) *kmsg.InitProducerIDResponse {
	answer, forwarded, err := b.routeInitProducerID(ctx, rc, req, did)
	if forwarded {
		return withoutEffects[*kmsg.InitProducerIDResponse](answer)
	}

	var next producerIdentity
	if err == nil {
		next, err = b.initTransactionalProducer(ctx, req, did)
	}

	resp := kmsg.NewPtrInitProducerIDResponse()
	if err != nil {
		b.refusedTransactionalID(rc, *req.TransactionalID, err)
		resp.ErrorCode, _ = b.env.Refusal(rc, fencedSince(rc, 4, err))
		next = producerIdentity{-1, -1}
	}
	resp.ProducerID, resp.ProducerEpoch = next.id, next.epoch
	return resp
}

// logFencing logs a new producer that has aborted the open transaction of an earlier one, which is how administrators
// abort a transaction. err is the request's result. Producers that abort nothing are not logged, because some
// applications start one for each transaction. So the request is not announced, but logged afterwards if its outcome is
// unknown.
func (b *Broker) logFencing(rc *request.Context, req *kmsg.InitProducerIDRequest, err error, did *effects) {
	if req.ProducerID >= 0 {
		return // The producer can abort only its own transaction.
	}

	log := b.changesOf(rc, "transactional_id", *req.TransactionalID)
	log.routine = true
	switch {
	case did.aborted(): // The client may have to ask again while the abort completes.
		log.result(nil, audit.TransactionFenced, log.subject...)
	case coordinatorMayHaveActed(err):
		log.record(nil, log.about(audit.Requested))
	}
}

// coordinatorMayHaveActed reports whether a request that has failed with err may have taken effect all the same.
func coordinatorMayHaveActed(err error) bool {
	switch request.ErrorOf(err) {
	case kerr.RequestTimedOut, kerr.NotCoordinator, kerr.CoordinatorNotAvailable, kerr.UnknownServerError:
		return true
	}
	return false
}

// maxTransactionalID bounds a transactional id in bytes.
const maxTransactionalID = 4096

// routeInitProducerID validates and authorizes a transactional producer's request, and forwards it if that is necessary.
func (b *Broker) routeInitProducerID(
	ctx context.Context, rc *request.Context, req *kmsg.InitProducerIDRequest, did *effects,
) (answer kmsg.Response, forwarded bool, err error) {
	id := *req.TransactionalID
	if id == "" || len(id) > maxTransactionalID || (req.ProducerID < 0) != (req.ProducerEpoch < 0) {
		return nil, false, kerr.InvalidRequest
	}

	may := b.guard.Permit(rc.Subject, auth.Write, auth.TransactionalID, id)
	if !may.Given() {
		return nil, false, kerr.TransactionalIDAuthorizationFailed
	}
	return b.router.routeTransaction(ctx, rc, may, id, did.asking(req))
}

// initTransactionalProducer gets the producer's next id and epoch from this node's coordinator.
func (b *Broker) initTransactionalProducer(ctx context.Context, req *kmsg.InitProducerIDRequest, did *effects) (producerIdentity, error) {
	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.env.RequestTimeout)
	defer cancel()
	fresh, err := b.producerIDs.allocate(ctx)
	if err != nil {
		b.env.Logger.Warn("no producer id could be allocated; the client is told to try again", "error", err)
		return producerIdentity{}, txn.ErrNotAvailable
	}

	ask := txn.InitRequest{
		ID: *req.TransactionalID, TimeoutMs: req.TransactionTimeoutMillis,
		ProducerID: req.ProducerID, Epoch: req.ProducerEpoch, NewProducerID: fresh, Aborting: did.noteAborted,
	}
	return request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(producerIdentity, error)) {
		b.coordinators.transactions.Init(ask, func(id int64, epoch int16, err error) { done(producerIdentity{id, epoch}, err) })
	})
}
