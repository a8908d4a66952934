package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// AddPartitionsToTxn (key 24), 0–5.
//
// v2  PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH
// v3  flexible
// v4  many transactions, for brokers; v5 adds partitions for clients of Produce v12 (KIP-890)
//
// Partitions join a transaction together or not at all: if one of them does not exist or may not be written, the others
// are not tried (OPERATION_NOT_ATTEMPTED). Clients may not add the partitions of internal topics themselves
// (TOPIC_AUTHORIZATION_FAILED).

func init() {
	serve(api{
		key: 24, min: 0, max: 5, handle: handleAddPartitionsToTxn,
		access:    []need{{auth.Write, auth.TransactionalID}, {auth.Write, auth.Topic}},
		audit:     audit.Producing,
		forwarded: true,
	})
}

func handleAddPartitionsToTxn(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.AddPartitionsToTxnRequest)
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	if rc.Version >= 4 {
		if err := b.authorizer.mayCluster(rc, auth.ClusterAction); err != nil {
			resp.ErrorCode, _ = b.env.Refusal(rc, err)
			return resp, nil
		}
		for i := range req.Transactions {
			resp.Transactions = append(resp.Transactions, b.addPartitions(ctx, rc, &req.Transactions[i], nil))
		}
		return resp, nil
	}
	t := kmsg.AddPartitionsToTxnRequestTransaction{TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, ProducerEpoch: req.ProducerEpoch}
	for _, rt := range req.Topics {
		t.Topics = append(t.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{Topic: rt.Topic, Partitions: rt.Partitions})
	}
	for _, ot := range b.addPartitions(ctx, rc, &t, req).Topics {
		out := kmsg.AddPartitionsToTxnResponseTopic{Topic: ot.Topic, Partitions: []kmsg.AddPartitionsToTxnResponseTopicPartition{}}
		for _, p := range ot.Partitions {
			out.Partitions = append(out.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: p.Partition, ErrorCode: p.ErrorCode})
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}

// addPartitions adds partitions to one transaction, or verifies that it has them. whole is the
// client's request, which is forwarded if the coordinator is on another node. It is nil for
// requests of brokers (v4 and later), which ask the coordinator directly.
func (b *Broker) addPartitions(
	ctx context.Context, rc *request.Context, t *kmsg.AddPartitionsToTxnRequestTransaction,
	whole *kmsg.AddPartitionsToTxnRequest,
) kmsg.AddPartitionsToTxnResponseTransaction {
	out := kmsg.AddPartitionsToTxnResponseTransaction{TransactionalID: t.TransactionalID}
	img := b.env.Cluster.Image()
	ask := txn.JoinRequest{ID: t.TransactionalID, ProducerID: t.ProducerID, Epoch: t.ProducerEpoch, Verify: t.VerifyOnly}
	refused := false
	for _, rt := range t.Topics {
		ot := kmsg.AddPartitionsToTxnResponseTransactionTopic{Topic: rt.Topic, Partitions: []kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{}}
		t, kerror := b.mayJoin(rc, img, rt.Topic)
		for _, index := range rt.Partitions {
			p, k := kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{Partition: index}, kerror
			if k == nil {
				_, k = request.FindPartition(t, index)
			}
			if k != nil {
				p.ErrorCode, _ = b.env.Refusal(rc, k)
				refused = true
				if k == kerr.UnknownTopicOrPartition {
					b.env.MissingForTransaction(rc, out.TransactionalID, rt.Topic, index)
				}
			} else {
				ask.Partitions = append(ask.Partitions, txn.Partition{Topic: t.Name, ID: t.ID, Index: index})
			}
			ot.Partitions = append(ot.Partitions, p)
		}
		out.Topics = append(out.Topics, ot)
	}
	var err error
	may := b.guard.Permit(rc.Subject, auth.Write, auth.TransactionalID, t.TransactionalID)
	switch {
	case b.coordinators.transactions == nil:
		err = txn.ErrNotAvailable
	case !may.Given():
		err, refused = kerr.TransactionalIDAuthorizationFailed, false
	case t.TransactionalID == "":
		err, refused = kerr.InvalidRequest, false
	case refused:
		err = kerr.OperationNotAttempted
	case len(ask.Partitions) > 0:
		var answer kmsg.Response
		var forwarded bool
		if whole != nil {
			answer, forwarded, err = b.router.routeTransaction(ctx, rc, may, t.TransactionalID, whole)
		}
		if forwarded {
			return joinedAt(out, answer.(*kmsg.AddPartitionsToTxnResponse))
		}
		if err == nil {
			_, err = request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(int64, error)) {
				b.coordinators.transactions.Join(ask, done)
			})
		}
	}
	if err == nil {
		return out
	}
	code, _ := b.env.Refusal(rc, fencedSince(rc, 2, err))
	for i := range out.Topics {
		for j := range out.Topics[i].Partitions {
			if p := &out.Topics[i].Partitions[j]; !refused || p.ErrorCode == 0 {
				p.ErrorCode = code
			}
		}
	}
	return out
}

// joinedAt copies the error codes of another node's answer to out. Both have the topics and
// partitions in the order of the request.
func joinedAt(out kmsg.AddPartitionsToTxnResponseTransaction, answer *kmsg.AddPartitionsToTxnResponse) kmsg.AddPartitionsToTxnResponseTransaction {
	for i := range out.Topics {
		for j := range out.Topics[i].Partitions {
			p := &out.Topics[i].Partitions[j]
			if p.ErrorCode = kerr.UnknownServerError.Code; i < len(answer.Topics) && j < len(answer.Topics[i].Partitions) {
				p.ErrorCode = answer.Topics[i].Partitions[j].ErrorCode
			}
		}
	}
	return out
}

// mayJoin returns a topic, or the error if its partitions can't join a transaction.
// Partitions of internal topics are added by coordinators only, not by clients (versions below 4).
func (b *Broker) mayJoin(rc *request.Context, img *metadata.Image, topic string) (*metadata.Topic, *kerr.Error) {
	if !b.guard.May(rc.Subject, auth.Write, auth.Topic, topic) || rc.Version < 4 && metadata.IsInternal(topic) {
		return nil, kerr.TopicAuthorizationFailed
	}
	t, k := request.FindTopic(img, false, topic, [16]byte{})
	if k == nil && t.Mirror.ReadOnly() && t.Mirror.Stage == metadata.Copying { // In later stages the batches wait instead.
		k = kerr.PolicyViolation
	}
	return t, k
}
