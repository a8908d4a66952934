package broker

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// TxnOffsetCommit (key 28), 0–6.
//
// v2  leader epochs (KIP-320)
// v3  flexible; the member and its generation (KIP-447)
// v4  TRANSACTION_ABORTABLE (KIP-890)
// v5  the group joins the transaction without AddOffsetsToTxn (KIP-890)
// v6  topic ids (KIP-1319)
//
// The offsets become the group's committed offsets when the transaction commits. The group's coordinator handles the
// request.

func init() {
	serve(api{
		key: 28, min: 0, max: 6, handle: handleTxnOffsetCommit,
		access:    []need{{auth.Write, auth.TransactionalID}, {auth.Read, auth.Group}, {auth.Read, auth.Topic}},
		audit:     audit.Logs(audit.OffsetsSet),
		forwarded: true,
	})
}

func handleTxnOffsetCommit(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.TxnOffsetCommitRequest)
	refused := kerr.TransactionalIDAuthorizationFailed
	may := b.guard.Permit(rc.Subject, auth.Write, auth.TransactionalID, req.TransactionalID)
	if may.Given() {
		may, refused = b.guard.Permit(rc.Subject, auth.Read, auth.Group, req.Group), kerr.GroupAuthorizationFailed
	}
	if !may.Given() {
		b.env.CountRefusal(rc, refused)
		resp := kmsg.NewPtrTxnOffsetCommitResponse()
		for i := range req.Topics {
			resp.Topics = append(resp.Topics, refusedTxnCommit(&req.Topics[i], refused))
		}
		return resp, nil
	}
	img := b.env.Cluster.Image()
	_, restore := withhold[kmsg.TxnOffsetCommitRequestTopic, kmsg.TxnOffsetCommitResponseTopic](b, rc, auth.Read, &req.Topics,
		func(t *kmsg.TxnOffsetCommitRequestTopic) (string, bool) {
			return nameOf(img, rc.Version >= 6, t.Topic, t.TopicID)
		})

	did := commitEffects(req.Generation) // Versions before 3 can't name a member, and are decoded with -1.
	log := b.announceCommit(rc, did, req.Group)
	resp := b.commitInTransaction(ctx, rc, may, img, req, did)
	if did != nil {
		log.commits(txnCommitResults(img, req, resp), did, "group", req.Group, "transactional", true)
	}

	restore(&resp.Topics, func(t *kmsg.TxnOffsetCommitRequestTopic) kmsg.TxnOffsetCommitResponseTopic {
		return refusedTxnCommit(t, withheldFor(img, rc.Version >= 6, t.Topic, t.TopicID))
	})
	return did.attach(rc, resp), nil
}

// txnCommitResults is commitResults for a transaction.
func txnCommitResults(img *metadata.Image, req *kmsg.TxnOffsetCommitRequest, resp *kmsg.TxnOffsetCommitResponse) partitionResults {
	results := partitionResults{}
	for i, t := range req.Topics[:min(len(req.Topics), len(resp.Topics))] {
		name := loggedTopic(img, req.Version >= 6, t.Topic, t.TopicID)
		got := resp.Topics[i].Partitions
		for j, p := range t.Partitions[:min(len(t.Partitions), len(got))] {
			results.add(name, got[j].ErrorCode, audit.Offset{Partition: p.Partition, New: p.Offset})
		}
	}
	return results
}

func refusedTxnCommit(t *kmsg.TxnOffsetCommitRequestTopic, k *kerr.Error) kmsg.TxnOffsetCommitResponseTopic {
	out := kmsg.TxnOffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: []kmsg.TxnOffsetCommitResponseTopicPartition{}}
	for i := range t.Partitions {
		out.Partitions = append(out.Partitions, kmsg.TxnOffsetCommitResponseTopicPartition{Partition: t.Partitions[i].Partition, ErrorCode: k.Code})
	}
	return out
}

func (b *Broker) commitInTransaction(
	ctx context.Context, rc *request.Context, may access.Permit, img *metadata.Image,
	req *kmsg.TxnOffsetCommitRequest, did *effects,
) *kmsg.TxnOffsetCommitResponse {
	answer, forwarded, err := b.router.routeGroup(ctx, rc, may, req.Group, b.env.RequestTimeout, did.asking(req))
	if forwarded {
		return withoutEffects[*kmsg.TxnOffsetCommitResponse](answer)
	}

	if err == nil {
		img, err = b.env.PresentImage(ctx)
	}
	commit := group.TxnCommitRequest{
		Group: req.Group, Generation: -1, TransactionalID: req.TransactionalID, ProducerID: req.ProducerID, Epoch: req.ProducerEpoch, Version: rc.Version,
		Replaced: did.replacedFunc(),
	}
	if rc.Version >= 3 {
		commit.Generation, commit.Member, commit.Instance = req.Generation, req.MemberID, req.InstanceID
	}
	resp := kmsg.NewPtrTxnOffsetCommitResponse()
	resp.Topics = make([]kmsg.TxnOffsetCommitResponseTopic, len(req.Topics))
	c := &offsetCommit{env: b.env, rc: rc}
	for i := range req.Topics {
		rt, ot := &req.Topics[i], &resp.Topics[i]
		ot.Topic, ot.TopicID = rt.Topic, rt.TopicID
		ot.Partitions = make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(rt.Partitions))
		t, kerror := request.FindTopic(img, rc.Version >= 6, rt.Topic, rt.TopicID)
		for j := range rt.Partitions {
			rp, op := &rt.Partitions[j], &ot.Partitions[j]
			op.Partition = rp.Partition
			p := group.CommitPartition{Partition: rp.Partition, Offset: rp.Offset, LeaderEpoch: -1}
			if rc.Version >= 2 {
				p.LeaderEpoch = rp.LeaderEpoch
			}
			c.add(t, kerror, p, rp.Metadata, &op.ErrorCode)
		}
	}
	commit.Partitions = c.partitions
	c.write(ctx, err, func(done func([]error, error)) { b.coordinators.groups.CommitTransactional(commit, done) })
	for _, code := range c.codes {
		switch {
		case *code == kerr.TransactionAbortable.Code && rc.Version < 4:
			*code = kerr.InvalidTxnState.Code
		case *code == kerr.CoordinatorLoadInProgress.Code && rc.Version < 2:
			*code = kerr.CoordinatorNotAvailable.Code // Java producers of that age treat the other code as fatal (KAFKA-7296).
		}
	}
	return resp
}
