package oracle

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Bank moves money between accounts in transactions. A transfer is two records, in different
// topics: one takes an amount off an account, the other puts it on another. So the sum of all
// records that a reader of committed records sees is 0, unless it sees half a transfer.
type Bank struct {
	brokers []string
	topics  map[string]int32 // partitions by name
	names   []string         // of the topics
	closing chan struct{}
	cancel  context.CancelFunc
	done    sync.WaitGroup

	mu       sync.Mutex
	outcomes map[string]transferOutcome
	commits  []int         // by teller
	last     error         // the last error of a transfer, which may be temporary
	changed  chan struct{} // closed at the next commit
}

// transferOutcome is the outcome of a transfer as reported to its client.
type transferOutcome int

const (
	transferAborted   transferOutcome = iota // or never told to commit
	transferUncertain                        // told to commit, without an answer that says whether it has
	transferCommitted
)

// transferTime bounds one transfer. After it the teller starts again with a new client, which ends
// the transaction that the old one has left.
const transferTime = 30 * time.Second

// StartBank starts tellers, each with a transactional id. There must be two topics at least. The
// caller must close the bank.
func StartBank(brokers []string, topics map[string]int32, tellers int) *Bank {
	ctx, cancel := context.WithCancel(context.Background())
	b := &Bank{brokers: brokers, topics: topics, names: slices.Sorted(maps.Keys(topics)), closing: make(chan struct{}), cancel: cancel,
		outcomes: map[string]transferOutcome{}, commits: make([]int, tellers), changed: make(chan struct{})}
	for id := range tellers {
		b.done.Go(func() { b.teller(ctx, id) })
	}
	return b
}

// TellerID returns the transactional id of a teller.
func TellerID(teller int) string { return fmt.Sprintf("teller-%d", teller) }

// teller carries out transfers until the bank closes. It ends after a committed one, which leaves
// no transaction of its own open.
func (b *Bank) teller(ctx context.Context, id int) {
	var cl *kgo.Client
	defer func() {
		if cl != nil {
			cl.Close()
		}
	}()
	for n := 0; ctx.Err() == nil; n++ {
		var err error
		if cl == nil {
			cl, err = kgo.NewClient(kgo.SeedBrokers(b.brokers...), kgo.TransactionalID(TellerID(id)), kgo.TransactionTimeout(transferTime),
				kgo.MetadataMinAge(50*time.Millisecond), kgo.DialTimeout(2*time.Second), kgo.ProducerLinger(0))
		}
		var end transferOutcome
		if err == nil {
			end, err = b.transfer(ctx, cl, id, n)
		}
		if err != nil {
			b.failed(err)
			if cl != nil {
				cl.Close()
				cl = nil
			}
		}
		if end == transferCommitted && b.committed(id) {
			return
		}
		pace(ctx, 50*time.Millisecond)
	}
}

func (b *Bank) failed(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last = err
}

// committed counts a commit, and returns whether the bank closes.
func (b *Bank) committed(teller int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.commits[teller]++
	close(b.changed)
	b.changed = make(chan struct{})
	select {
	case <-b.closing:
		return true
	default:
		return false
	}
}

func (b *Bank) book(transfer string, f transferOutcome) transferOutcome {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.outcomes[transfer] = f
	return f
}

// transfer carries out the n-th transfer of a teller. With an error the client can't be used any
// more. Every fifth transfer is aborted.
func (b *Bank) transfer(ctx context.Context, cl *kgo.Client, teller, n int) (transferOutcome, error) {
	ctx, cancel := context.WithTimeout(ctx, transferTime)
	defer cancel()
	name := fmt.Sprintf("%d.%d", teller, n)
	ended := b.book(name, transferAborted)
	if err := cl.BeginTransaction(); err != nil {
		return ended, err
	}
	amount := 1 + n%100
	from := b.names[n%len(b.names)]
	to := b.names[(n+1)%len(b.names)]
	var first kgo.FirstErrPromise
	cl.Produce(ctx, &kgo.Record{Topic: from, Key: []byte(strconv.Itoa(n % 13)), Value: entry(name, -amount)}, first.Promise())
	cl.Produce(ctx, &kgo.Record{Topic: to, Key: []byte(strconv.Itoa(n % 17)), Value: entry(name, amount)}, first.Promise())
	if err := first.Err(); err != nil {
		return ended, err
	}
	if n%5 == 4 {
		return ended, cl.EndTransaction(ctx, kgo.TryAbort)
	}
	ended = b.book(name, transferUncertain)
	if err := cl.EndTransaction(ctx, kgo.TryCommit); err != nil {
		return ended, err
	}
	return b.book(name, transferCommitted), nil
}

func entry(transfer string, amount int) []byte { return fmt.Appendf(nil, "%s %d", transfer, amount) }

// AwaitEach waits until each teller has committed one more transfer.
func (b *Bank) AwaitEach(ctx context.Context) error {
	b.mu.Lock()
	before := slices.Clone(b.commits)
	b.mu.Unlock()
	for {
		b.mu.Lock()
		changed, last := b.changed, b.last
		idle := -1
		for teller, n := range b.commits {
			if n == before[teller] {
				idle = teller
			}
		}
		b.mu.Unlock()
		if idle < 0 {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("teller %d commits no transfer (last error of a teller: %v): %w", idle, last, ctx.Err())
		}
	}
}

// Close ends all tellers, each after one more transfer, or when ctx ends.
func (b *Bank) Close(ctx context.Context) error {
	close(b.closing)
	ended := make(chan struct{})
	go func() { b.done.Wait(); close(ended) }()
	select {
	case <-ended:
		b.cancel()
		return nil
	case <-ctx.Done():
		b.cancel()
		<-ended
		b.mu.Lock()
		defer b.mu.Unlock()
		return fmt.Errorf("a teller can't end its transfer (last error: %v): %w", b.last, ctx.Err())
	}
}

// Audit reads all committed records of a closed bank, and returns how many transfers were committed
// and how many ended uncertainly.
func (b *Bank) Audit(ctx context.Context) (committed, uncertain int, err error) {
	ends, err := EndOffsets(ctx, b.brokers, b.topics)
	if err != nil {
		return 0, 0, err
	}
	// The markers that end transactions come along: the last record below an end may be one.
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.brokers...), kgo.ConsumeTopics(b.names...), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords(), kgo.MetadataMinAge(50*time.Millisecond))
	if err != nil {
		return 0, 0, err
	}
	defer cl.Close()
	maps.DeleteFunc(ends, func(_ TP, end int64) bool { return end == 0 })
	seen := map[string][]int{}
	for len(ends) > 0 {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return 0, 0, fmt.Errorf("the committed records of %d partitions can't be read to their ends: %w", len(ends), errors.Join(fetches.Err(), ctx.Err()))
		}
		fetches.EachRecord(func(r *kgo.Record) {
			tp := TP{r.Topic, r.Partition}
			if end, ok := ends[tp]; ok && r.Offset >= end-1 {
				delete(ends, tp)
			}
			if r.Attrs.IsControl() {
				return
			}
			name, text, _ := strings.Cut(string(r.Value), " ")
			amount, _ := strconv.Atoi(text) // a value that no teller wrote leaves its transfer unbalanced
			seen[name] = append(seen[name], amount)
		})
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range b.outcomes {
		switch f {
		case transferCommitted:
			committed++
		case transferUncertain:
			uncertain++
		}
	}
	return committed, uncertain, checkTransfers(b.outcomes, seen).Err()
}

// checkTransfers compares the amounts that a reader of committed records has seen, by transfer,
// with the outcomes that the tellers were told.
func checkTransfers(outcomes map[string]transferOutcome, seen map[string][]int) Violations {
	var bad Violations
	report := func(format string, args ...any) {
		if len(bad) < maxReported {
			bad = append(bad, fmt.Sprintf(format, args...))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(seen)) {
		f, ok := outcomes[name]
		amounts := seen[name]
		switch {
		case !ok:
			report("transfer %q is there, and nobody sent it", name)
		case f == transferAborted:
			report("transfer %s is there, and was aborted: %v", name, amounts)
		case len(amounts) != 2 || amounts[0]+amounts[1] != 0:
			report("transfer %s is there in part, or more than once: %v", name, amounts)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(outcomes)) {
		if outcomes[name] == transferCommitted && len(seen[name]) == 0 {
			report("transfer %s was committed, and is lost", name)
		}
	}
	return bad
}
