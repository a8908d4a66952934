package broker

import (
	"context"
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// waitingLog is an empty log that commits at once, and keeps its barriers waiting.
type waitingLog struct {
	coord.Log
	barriers []func(error)
}

func (*waitingLog) Leading() uint64                                    { return 1 }
func (*waitingLog) Bounds() (start, end int64)                         { return 0, 0 }
func (*waitingLog) OpenTransactions() []int64                          { return nil }
func (*waitingLog) PauseCompaction() func()                            { return func() {} }
func (*waitingLog) Append(_ uint64, _ []byte, done func(int64, error)) { done(0, nil) }
func (l *waitingLog) Barrier(done func(error))                         { l.barriers = append(l.barriers, done) }

// maxListed is txn.Coordinator.MaxListed in these tests.
const maxListed = 3000

// withTransactionalIDs returns a broker that coordinates so many ids.
func withTransactionalIDs(t *testing.T, log coord.Log, prefix string, ids int64, edit ...func(int32, *Config)) *Broker {
	co, err := txn.New(txn.Config{
		Clock: clock.System{}, Partitions: func() int32 { return 1 },
		Log:      func(int32) (coord.Log, bool) { return log, true },
		End:      func(txn.Partition, partition.Ending, func(error)) {},
		Settings: txn.Settings{MaxTimeout: time.Hour, Expiration: time.Hour, ExpireInterval: time.Hour},
		IDBytes:  maxListed * 256,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(co.Close)
	co.Observe()
	co.Step()
	for i := range ids {
		co.Init(txn.InitRequest{ID: fmt.Sprint(prefix, i), TimeoutMs: 1, ProducerID: -1, NewProducerID: i}, func(int64, int16, error) {})
	}
	return newDryFleet(t, 1, append(edit, func(_ int32, c *Config) { c.Transactions = co })...).nodes[1].b
}

// A coordinator keeps each list until a quorum confirms it, even if the client has given up.
func TestListsThatWaitForAQuorumTakeLittleMemory(t *testing.T) {
	const ids = 1000
	log := &waitingLog{}
	b := withTransactionalIDs(t, log, "", ids)
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	req, before := kmsg.NewPtrListTransactionsRequest(), liveHeap()
	for range 200 {
		if _, err := b.listTransactions(gone, &request.Context{}, req); err == nil {
			t.Fatal("a list without a quorum")
		}
	}
	if kept := liveHeap() - before; kept > 4<<20 {
		t.Errorf("%d MiB are kept for lists of %d ids", kept>>20, ids)
	}
	for i := 0; i < len(log.barriers); i++ {
		log.barriers[i](nil)
	}
	if n := b.lists.InUse(); n != 0 {
		t.Errorf("%d lists still count after the confirmation", n)
	}
}

// promptLog confirms its barriers at once.
type promptLog struct{ waitingLog }

func (*promptLog) Barrier(done func(error)) { done(nil) }

func listMatching(b *Broker, ctx context.Context, pattern string) *kmsg.ListTransactionsResponse {
	req := kmsg.NewPtrListTransactionsRequest()
	req.Version, req.TransactionalIDPattern = 2, &pattern
	resp, _ := handleListTransactions(b, ctx, &request.Context{Key: req.Key(), Version: 2}, req)
	return resp.(*kmsg.ListTransactionsResponse)
}

func TestAListOfTooManyTransactionalIDsMustBeFiltered(t *testing.T) {
	b := withTransactionalIDs(t, &promptLog{}, "", maxListed+1)
	if resp := listMatching(b, t.Context(), ""); resp.ErrorCode != kerr.CoordinatorNotAvailable.Code {
		t.Errorf("%d ids are listed, error %d", len(resp.TransactionStates), resp.ErrorCode)
	}
	if resp := listMatching(b, t.Context(), "[1-9].*"); len(resp.TransactionStates) != maxListed {
		t.Errorf("%d ids are listed, error %d", len(resp.TransactionStates), resp.ErrorCode)
	}
	if n := b.longLists.InUse(); n != 0 {
		t.Errorf("%d long lists still count", n)
	}
}

func TestOtherUsersTransactionalIDsDoNotFailAShortList(t *testing.T) {
	b := withTransactionalIDs(t, &promptLog{}, "", 2*maxListed)
	describe := auth.ACL{
		Resource:  auth.Resource{Type: auth.TransactionalID, Name: "7", Pattern: auth.Literal},
		Principal: "User:ann", Host: auth.Wildcard, Operation: auth.Describe, Permission: auth.Allow,
	}
	ann := access.Subject{
		Who:    access.NewCaller(auth.User("ann").Alone(), "127.0.0.1"),
		Policy: &auth.Policy{ACLs: (*auth.ACLs)(nil).With([]auth.ACL{describe}, nil)},
	}

	req := kmsg.NewPtrListTransactionsRequest()
	answer, _ := handleListTransactions(b, t.Context(), &request.Context{Key: req.Key(), Subject: ann}, req)
	if resp := answer.(*kmsg.ListTransactionsResponse); len(resp.TransactionStates) != 1 {
		t.Errorf("%d ids are listed, error %d", len(resp.TransactionStates), resp.ErrorCode)
	}
}

func TestReadingTheLogDoesNotCountAsMatchingAPattern(t *testing.T) {
	b := withTransactionalIDs(t, &promptLog{}, "", 0)
	list := transactionList{
		b:      b,
		filter: transactionFilter{minAge: -1, pattern: regexp.MustCompile("billing")},
		began:  b.env.Clock.Now().Add(-2 * b.env.RequestTimeout),
	}
	err := list.add(t.Context(), &request.Context{}, []txn.Description{{ID: "billing"}})
	if err != nil || list.count != 1 {
		t.Errorf("%d ids are listed: %v", list.count, err)
	}
}

// Matching all these ids takes many seconds. The request has a copy of the list meanwhile.
func TestSlowPatternOfTransactionalIDsIsGivenUp(t *testing.T) {
	for _, why := range []string{"its client has gone", "the timeout has passed"} {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		b := withTransactionalIDs(t, &promptLog{}, strings.Repeat("a", 200), 1000, func(_ int32, c *Config) {
			if c.RequestTimeout = time.Millisecond; why == "its client has gone" {
				c.RequestTimeout = time.Hour
				cancel()
			}
		})
		if resp := listMatching(b, ctx, "(?:.*){1000}"); resp.ErrorCode != kerr.CoordinatorNotAvailable.Code {
			t.Errorf("a request matches %d ids although %s, error %d", len(resp.TransactionStates), why, resp.ErrorCode)
		}
		if n := b.lists.InUse() + b.matches.InUse(); n != 0 {
			t.Errorf("%d lists still count", n)
		}
	}
}

// Each connection may have a request that waits, and a pattern of a few bytes compiles to 200 KiB.
func TestWaitingListsKeepNoCompiledPatterns(t *testing.T) {
	const requests = 50
	b := withTransactionalIDs(t, &promptLog{}, "", 1, stoppedClock)
	b.lists.Add(maxLists)
	before := liveHeap()
	var all sync.WaitGroup
	for range requests {
		all.Go(func() {
			if resp := listMatching(b, t.Context(), "0|[ab]{0,999}[cd]{0,999}"); len(resp.TransactionStates) != 1 {
				t.Errorf("the answer is %+v", resp)
			}
		})
	}
	for b.lists.Waiting()+b.matches.Waiting() < requests && !t.Failed() {
		runtime.Gosched()
	}
	if kept := liveHeap() - before; kept > requests*40<<10 {
		t.Errorf("a waiting request keeps %d KiB", kept/requests>>10)
	}
	b.lists.Release(maxLists)
	all.Wait()
}

// A request for all partitions has a few bytes, and keeps a result for each partition until the
// last leader has handed over. Each connection may have such a request.
func TestWaitingElectionsOfAllPartitionsTakeLittleMemory(t *testing.T) {
	const requests, partitions = 50, 5000
	var handingOver atomic.Int32
	f := newDryFleet(t, 2, stoppedClock, func(_ int32, c *Config) {
		c.TransferLeadership = func(uint64, int32) { handingOver.Add(1) }
	})
	f.topic("t", partitions, 1)
	last, b := f.part("t", partitions-1), f.nodes[2].b
	f.lead(last, 2, 4)
	before := liveHeap()
	var all sync.WaitGroup
	for range requests {
		all.Go(func() {
			r, err := handleElectLeaders(b, t.Context(), &request.Context{Key: 43}, kmsg.NewPtrElectLeadersRequest())
			if err != nil {
				t.Error(err)
				return
			}
			for _, p := range r.(*kmsg.ElectLeadersResponse).Topics[0].Partitions {
				if p.ErrorCode != 0 {
					t.Errorf("partition %d has error %d", p.Partition, p.ErrorCode)
				}
			}
		})
	}
	poll.Until(t, time.Minute, "all requests wait", func() bool { return int(handingOver.Load())+b.elector.clusterWide.Waiting() == requests })
	if kept := liveHeap() - before; kept > 8<<20 {
		t.Errorf("%d requests keep %d MiB", requests, kept>>20)
	}
	f.lead(last, 1, 5)
	all.Wait()
	if n := b.elector.clusterWide.InUse(); n != 0 {
		t.Errorf("%d elections still count", n)
	}
}
