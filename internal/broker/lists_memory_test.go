package broker

import (
	"context"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/txn"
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

// A coordinator keeps each list until a quorum confirms it, even if the client has given up.
func TestListsThatWaitForAQuorumTakeLittleMemory(t *testing.T) {
	log := &waitingLog{}
	co, err := txn.New(txn.Config{
		Clock: clock.System{}, Partitions: func() int32 { return 1 },
		Log:      func(int32) (coord.Log, bool) { return log, true },
		End:      func(txn.Partition, partition.Ending, func(error)) {},
		Settings: txn.Settings{MaxTimeout: time.Hour, Expiration: time.Hour, ExpireInterval: time.Hour},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(co.Close)
	co.Observe()
	co.Step()
	const ids = 1000
	for i := range int64(ids) {
		co.Init(txn.InitRequest{ID: fmt.Sprint(i), TimeoutMs: 1, ProducerID: -1, NewProducerID: i}, func(int64, int16, error) {})
	}
	b := newDryFleet(t, 1, func(_ int32, c *Config) { c.Transactions = co }).nodes[1].b
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	req, before := kmsg.NewPtrListTransactionsRequest(), heap()
	for range 200 {
		if _, err := b.listTransactions(gone, &RequestContext{}, req, nil); err == nil {
			t.Fatal("a list without a quorum")
		}
	}
	if kept := heap() - before; kept > 4<<20 {
		t.Errorf("%d MiB are kept for lists of %d ids", kept>>20, ids)
	}
	for i := 0; i < len(log.barriers); i++ {
		log.barriers[i](nil)
	}
	if n := b.lists.InUse(); n != 0 {
		t.Errorf("%d lists still count after the confirmation", n)
	}
}
