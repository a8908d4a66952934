package broker

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/broker/wire"
	"github.com/chronik-go/chronik/internal/group/consumer"
	"github.com/chronik-go/chronik/internal/txn"
)

// ListTransactions (key 66), 0–2. KIP-664.
//
// v1  filter by duration (KIP-994)
// v2  filter by a regular expression (KIP-1152)
//
// Every node lists the transactional ids that it coordinates. In one-address mode this node asks
// the other coordinators. As in Kafka, the answer names the states in the filter that do not exist.

func init() {
	serve(api{
		key: 66, min: 0, max: 2, handle: handleListTransactions,
		access:  []need{{auth.Describe, auth.TransactionalID}},
		request: wire.Parse("( s ) ( 8 ) 1+ 8 2+ s"),
		answer:  wire.Parse("4 2 ( s ) [ s 8 s ]"),
	})
}

var transactionStates = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "PrepareEpochFence", "Dead"}

func handleListTransactions(b *Broker, ctx context.Context, rc *RequestContext, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.ListTransactionsRequest)
	resp := req.ResponseKind().(*kmsg.ListTransactionsResponse)
	pattern, err := fullPattern(req.TransactionalIDPattern)
	if err != nil {
		resp.ErrorCode, _ = b.refusal(rc, kerr.InvalidRegularExpression)
		return resp, nil
	}
	for _, state := range unique(req.StateFilters) {
		if !slices.Contains(transactionStates, state) {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, state)
		}
	}
	if b.cfg.Transactions == nil {
		return resp, nil
	}
	all, err := b.listTransactions(ctx, rc, req, pattern)
	if err != nil {
		resp.ErrorCode, _ = b.refusal(rc, err)
		return resp, nil
	}
	resp.TransactionStates = slices.DeleteFunc(all, func(t listedTransaction) bool {
		return !b.sees(rc, auth.Describe, auth.TransactionalID, t.TransactionalID)
	})
	return resp, nil
}

// fullPattern compiles a pattern that must match a whole transactional id. nil and "" match all.
func fullPattern(p *string) (*regexp.Regexp, error) {
	if p == nil || *p == "" {
		return nil, nil
	}
	return consumer.CompileRegex(*p)
}

func wanted(req *kmsg.ListTransactionsRequest, pattern *regexp.Regexp, d *txn.Description, now int64) bool {
	return (len(req.StateFilters) == 0 || slices.Contains(req.StateFilters, d.State.String())) &&
		(len(req.ProducerIDFilters) == 0 || slices.Contains(req.ProducerIDFilters, d.ProducerID)) &&
		(req.DurationFilterMillis < 0 || now-d.Started >= req.DurationFilterMillis) && // As in Kafka, ids without a transaction are listed.
		(pattern == nil || pattern.MatchString(d.ID))
}

type listedTransaction = kmsg.ListTransactionsResponseTransactionState

// listTransactions returns the transactional ids that match a request. It checks no permissions.
func (b *Broker) listTransactions(ctx context.Context, rc *RequestContext, req *kmsg.ListTransactionsRequest, pattern *regexp.Regexp) ([]listedTransaction, error) {
	id := func(t *listedTransaction) string { return t.TransactionalID }
	return listAll(b, ctx, rc, txn.Topic, id, func(ctx context.Context, node int32) (list []listedTransaction, err error) {
		if node != b.cfg.Cluster.NodeID() {
			answer, err := b.askPeer(ctx, listPermit, node, req)
			resp, _ := answer.(*kmsg.ListTransactionsResponse)
			if err != nil || resp.ErrorCode != 0 {
				return nil, fmt.Errorf("%w: node %d has not listed its transactions", txn.ErrNotAvailable, node)
			}
			return resp.TransactionStates, nil
		}
		all, err := listHere(b, ctx, b.cfg.Transactions.List)
		now := b.cfg.Clock.Now().UnixMilli()
		for i := range all {
			if d := &all[i]; wanted(req, pattern, d, now) {
				list = append(list, listedTransaction{TransactionalID: d.ID, ProducerID: d.ProducerID, TransactionState: d.State.String()})
			}
		}
		return list, err
	})
}
