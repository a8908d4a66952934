package broker

import (
	"context"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/broker/wire"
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
	all, err := wait(b, ctx, b.cfg.RequestTimeout, b.cfg.Transactions.List)
	if err != nil {
		resp.ErrorCode, _ = b.refusal(rc, err)
		return resp, nil
	}
	now := b.cfg.Clock.Now().UnixMilli()
	for i := range all {
		if d := &all[i]; wanted(req, pattern, d, now) && b.sees(rc, auth.Describe, auth.TransactionalID, d.ID) {
			resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{
				TransactionalID: d.ID, ProducerID: d.ProducerID, TransactionState: d.State.String(),
			})
		}
	}
	if rc.Mode.OneAddress && !rc.FromPeer {
		b.listTransactionsOfOthers(ctx, rc, req, resp)
	}
	return resp, nil
}

// fullPattern compiles a pattern that must match a whole transactional id. nil and "" match all.
func fullPattern(p *string) (*regexp.Regexp, error) {
	if p == nil || *p == "" {
		return nil, nil
	}
	return regexp.Compile("^(?:" + *p + ")$")
}

func wanted(req *kmsg.ListTransactionsRequest, pattern *regexp.Regexp, d *txn.Description, now int64) bool {
	return (len(req.StateFilters) == 0 || slices.Contains(req.StateFilters, d.State.String())) &&
		(len(req.ProducerIDFilters) == 0 || slices.Contains(req.ProducerIDFilters, d.ProducerID)) &&
		(req.DurationFilterMillis < 0 || now-d.Started >= req.DurationFilterMillis) && // As in Kafka, ids without a transaction are listed.
		(pattern == nil || pattern.MatchString(d.ID))
}

// listTransactionsOfOthers adds the transactional ids of the other nodes to an answer, which has an
// error if one does not answer.
func (b *Broker) listTransactionsOfOthers(ctx context.Context, rc *RequestContext, req *kmsg.ListTransactionsRequest, resp *kmsg.ListTransactionsResponse) {
	nodes := b.otherCoordinators(txn.Topic)
	answers := make([]*kmsg.ListTransactionsResponse, len(nodes))
	var work []func()
	for i, node := range nodes {
		work = append(work, func() {
			if answer, err := b.askPeer(ctx, listPermit, node, req); err == nil {
				answers[i] = answer.(*kmsg.ListTransactionsResponse)
			}
		})
	}
	inParallel(b.cfg.Clock, work, parallelLookups)
	for _, a := range answers {
		if a == nil || a.ErrorCode != 0 {
			resp.ErrorCode, _ = b.refusal(rc, txn.ErrNotAvailable)
			resp.TransactionStates = nil
			return
		}
		for _, s := range a.TransactionStates {
			if b.sees(rc, auth.Describe, auth.TransactionalID, s.TransactionalID) {
				resp.TransactionStates = append(resp.TransactionStates, s)
			}
		}
	}
}
