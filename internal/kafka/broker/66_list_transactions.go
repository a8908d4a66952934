package broker

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// ListTransactions (key 66), 0–2. KIP-664.
//
// v1  filter by duration (KIP-994)
// v2  filter by a regular expression (KIP-1152)
//
// Every node lists the transactional ids that it coordinates. In proxy mode this node asks the other
// coordinators. As in Kafka, the answer names the states in the filter that do not exist.

func init() {
	serve(api{
		key: 66, min: 0, max: 2, handle: handleListTransactions,
		access:    []need{{auth.Describe, auth.TransactionalID}},
		audit:     audit.ReadOnly,
		forwarded: true,
	})
}

var transactionStates = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "PrepareEpochFence", "Dead"}

func handleListTransactions(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.ListTransactionsRequest)
	resp := req.ResponseKind().(*kmsg.ListTransactionsResponse)
	if _, err := consumer.CompileRegex(patternOf(req)); err != nil {
		resp.ErrorCode, _ = b.env.Refusal(rc, kerr.InvalidRegularExpression)
		return resp, nil
	}
	for _, state := range unique(req.StateFilters) {
		if !slices.Contains(transactionStates, state) {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, state)
		}
	}
	if b.coordinators.transactions == nil {
		return resp, nil
	}
	all, err := b.listTransactions(ctx, rc, req)
	if err != nil {
		resp.ErrorCode, _ = b.env.Refusal(rc, err)
		return resp, nil
	}
	resp.TransactionStates = slices.DeleteFunc(all, func(t listedTransaction) bool {
		return !b.guard.Sees(rc.Subject, auth.Describe, auth.TransactionalID, t.TransactionalID)
	})
	return resp, nil
}

// patternOf returns the pattern that must match a whole transactional id. "" matches all.
func patternOf(req *kmsg.ListTransactionsRequest) string {
	if req.TransactionalIDPattern == nil {
		return ""
	}
	return *req.TransactionalIDPattern
}

type listedTransaction = kmsg.ListTransactionsResponseTransactionState

// listTransactions returns the transactional ids that match a request. Its caller must check the permissions.
func (b *Broker) listTransactions(ctx context.Context, rc *request.Context, req *kmsg.ListTransactionsRequest) ([]listedTransaction, error) {
	text := func(t *listedTransaction) int { return len(t.TransactionalID) }
	return listAll(b, ctx, rc, txn.Topic, text, func(ctx context.Context, node int32) ([]listedTransaction, error) {
		if node != b.env.Cluster.NodeID() {
			answer, err := b.env.AskPeerAs(ctx, rc, access.ListPermit, node, req)
			resp, _ := answer.(*kmsg.ListTransactionsResponse)
			if err != nil || resp.ErrorCode != 0 {
				return nil, fmt.Errorf("%w: node %d has not listed its transactions", txn.ErrNotAvailable, node)
			}
			return resp.TransactionStates, nil
		}
		return b.transactionsHere(ctx, rc, req)
	})
}

// maxMatches bounds the requests that match transactional ids against a pattern concurrently. Matching may be slow, and
// meanwhile no memory limit accounts for the compiled pattern. Requests without a pattern are not
// limited.
const maxMatches = 4

// longListBytes is the size from which a list of transactional ids is built by only one request at a time. No memory limit
// accounts for a list until it is complete, and the log may have millions of ids.
const longListBytes = 256 << 10

// transactionsHere is listTransactions for the ids that this node coordinates.
func (b *Broker) transactionsHere(ctx context.Context, rc *request.Context, req *kmsg.ListTransactionsRequest) ([]listedTransaction, error) {
	filter := transactionFilter{
		states:    slices.Sorted(slices.Values(req.StateFilters)),
		producers: slices.Sorted(slices.Values(req.ProducerIDFilters)),
		minAge:    req.DurationFilterMillis,
	}
	if p := patternOf(req); p != "" {
		if !b.matches.Acquire(ctx, 1, request.MemoryTimeout, b.env.Draining) {
			return nil, txn.ErrNotAvailable
		}
		defer b.matches.Release(1)

		var err error
		filter.pattern, err = consumer.CompileRegex(p)
		if err != nil {
			return nil, err
		}
	}

	cursors, err := listHere(b, ctx, func(done func([]txn.Cursor, error)) { b.coordinators.transactions.List(filter.onlyOpen(), done) })
	if err != nil {
		return nil, err
	}

	list := transactionList{b: b, filter: filter, began: b.env.Clock.Now()}
	defer list.close()
	for _, at := range cursors {
		for !at.AtEnd() {
			page, err := request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(txn.Page, error)) {
				b.coordinators.transactions.ListPage(at, done)
			})
			if err != nil {
				return nil, err
			}
			if err := list.add(ctx, rc, page.IDs); err != nil {
				return nil, err
			}
			at = page.Next
		}
	}
	return list.sorted(), nil
}

// transactionFilter has the filters of a request.
type transactionFilter struct {
	states    []string       // sorted
	producers []int64        // sorted
	minAge    int64          // in ms; negative for none
	pattern   *regexp.Regexp // nil for none
}

// onlyOpen reports whether only ids with open transactions can pass.
func (f *transactionFilter) onlyOpen() bool {
	idle := []txn.State{txn.Empty, txn.CompleteCommit, txn.CompleteAbort}
	return !slices.ContainsFunc(idle, func(s txn.State) bool { return passes(f.states, s.String()) })
}

// admits applies all filters but the pattern. now is in ms since 1970.
func (f *transactionFilter) admits(d *txn.Description, now int64) bool {
	// As in Kafka, the filter by duration passes ids without a transaction.
	recent := f.minAge >= 0 && now-d.Started < f.minAge
	return !recent && passes(f.states, d.State.String()) && passes(f.producers, d.ProducerID)
}

// transactionList collects the transactional ids that pass a filter.
type transactionList struct {
	b      *Broker
	filter transactionFilter
	began  time.Time
	pages  [][]listedTransaction
	count  int
	bytes  int64
	isLong bool // it holds Broker.longLists
	// matching is the time spent on filtering pages. Reading the log may take much longer, and does not count.
	matching time.Duration
}

// add adds the ids of a page that the client may see. It fails if the list gets too large for a response, or its client has gone.
func (l *transactionList) add(ctx context.Context, rc *request.Context, ids []txn.Description) error {
	env := l.b.env
	sees := l.b.guard.TransactionalIDsSeenBy(rc.Subject)
	pageBegan := env.Clock.Now()

	var page []listedTransaction
	for i := range ids {
		d := &ids[i]
		if !l.filter.admits(d, l.began.UnixMilli()) || !sees(d.ID) {
			continue
		}
		if l.filter.pattern != nil && (ctx.Err() != nil || l.matching+env.Clock.Now().Sub(pageBegan) > env.RequestTimeout) {
			return fmt.Errorf("%w: matching the pattern takes too long", txn.ErrNotAvailable)
		}
		if l.filter.pattern == nil || l.filter.pattern.MatchString(d.ID) {
			page = append(page, listedTransaction{TransactionalID: d.ID, ProducerID: d.ProducerID, TransactionState: d.State.String()})
			l.bytes += int64(itemBytes + len(d.ID))
		}
	}
	l.matching += env.Clock.Now().Sub(pageBegan)

	if len(page) > 0 {
		l.pages = append(l.pages, slices.Clone(page))
		l.count += len(page)
	}

	err := env.CheckAnswerSize(rc, l.bytes)
	if most := l.b.coordinators.transactions.MaxListed(); l.count > most {
		err = fmt.Errorf("the node has memory for a list of %d transactional ids", most)
	}
	if err != nil {
		env.WarnRateLimited("too many transactional ids for one list; filter them by state, producer id or pattern", "error", err)
		return fmt.Errorf("%w: %v", txn.ErrNotAvailable, err)
	}
	if l.bytes > longListBytes && !l.isLong {
		l.isLong = l.b.longLists.Acquire(ctx, 1, request.MemoryTimeout, env.Draining)
		if !l.isLong {
			return fmt.Errorf("%w: another long list of transactional ids is being built", txn.ErrNotAvailable)
		}
	}
	return ctx.Err()
}

// sorted returns the list by id. Of an id that has changed meanwhile and was added twice, either entry will do.
func (l *transactionList) sorted() []listedTransaction {
	list := slices.Concat(l.pages...)
	l.pages = nil

	slices.SortFunc(list, func(a, b listedTransaction) int { return cmp.Compare(a.TransactionalID, b.TransactionalID) })
	return slices.CompactFunc(list, func(a, b listedTransaction) bool { return a.TransactionalID == b.TransactionalID })
}

func (l *transactionList) close() {
	if l.isLong {
		l.b.longLists.Release(1)
	}
}

// passes reports whether a sorted filter is empty or has v.
func passes[T cmp.Ordered](filter []T, v T) bool {
	_, found := slices.BinarySearch(filter, v)
	return found || len(filter) == 0
}
