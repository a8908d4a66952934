package remote

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// heldQueue behaves as produce.delayOf and partition.heldBatches do: a batch that is not held releases those before it.
type heldQueue struct {
	c         *cluster
	s         *Service
	raftGroup uint64

	mu       sync.Mutex
	queue    [][]byte
	released int
}

func (q *heldQueue) write(size int) {
	q.mu.Lock()
	defer q.mu.Unlock()

	number := q.released + len(q.queue)
	batch := batchOf(bytes.Repeat(fmt.Appendf(nil, "%10d", number), size/10))
	q.queue = append(q.queue, batch)

	held := q.s.Accepts(q.raftGroup, int64(len(batch)), time.Minute) && q.s.Hold(q.raftGroup, batch, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.releaseThrough(number)
	})
	if !held {
		q.releaseThrough(number)
	}
}

func (q *heldQueue) releaseThrough(number int) {
	for ; q.released <= number; q.released++ {
		for _, node := range []int32{1, 2} {
			sent := q.s.Replace(node, transport.Envelope{Kind: transport.KindRaft, Group: q.raftGroup,
				Raft: &raftpb.Message{Type: raftpb.MsgApp.Enum(), Entries: []*raftpb.Entry{{Data: q.queue[0]}}}})
			if sent.Kind != transport.KindRaft {
				q.c.services[node].Expand(0, sent)
			}
		}
		q.queue = q.queue[1:]
	}
}

func (q *heldQueue) stream(size int, every, length time.Duration) {
	for range length / every {
		q.write(size)
		time.Sleep(every)
	}
}

func directShare(s *Service, during func()) float64 {
	directBefore := s.Counters.DirectBytes.Load()
	bucketBefore := s.Counters.BucketBytes.Load()
	during()

	direct := float64(s.Counters.DirectBytes.Load() - directBefore)
	return direct / (direct + float64(s.Counters.BucketBytes.Load()-bucketBefore))
}

// A job writes 4 MB/s in batches of 100 kB for eight of every twelve seconds, and a small record each second otherwise.
func TestPausesDoNotCostATunedLoadItsSaving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 64<<20)
		q := &heldQueue{c: c, s: c.services[0], raftGroup: testGroup}

		direct := directShare(q.s, func() {
			for range 6 {
				q.stream(100_000, 25*time.Millisecond, 8*time.Second)
				q.stream(100, time.Second, 4*time.Second)
			}
		})
		if direct > 0.1 {
			t.Errorf("%.0f %% of the bytes went directly", 100*direct)
		}
	})
}

// One failure in 200 requests would never open a breaker.
func TestTheSavingReturnsToABucketThatSeldomFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 64<<20)
		s := c.services[0]
		q := &heldQueue{c: c, s: s, raftGroup: testGroup}

		// For five minutes only small objects arrive in time.
		synctest.Wait()
		c.stores[0].putRate.Store(100_000)
		q.stream(200_000, 250*time.Millisecond, 5*time.Minute)

		synctest.Wait()
		c.stores[0].putRate.Store(0)
		var requests atomic.Int64
		c.stores[0].put.Store(fault(func(ctx context.Context) error {
			if requests.Add(1)%200 == 0 {
				return objstore.ErrRefused
			}
			return takes(200 * time.Millisecond)(ctx)
		}))

		time.Sleep(12 * time.Minute)
		if err := s.Status().Uploads; err != nil {
			t.Errorf("twelve minutes after the fault, the bucket is still left out: %v", err)
		}
	})
}

// A batch that is released early is never referred to. So each section stays on the followers for KeepTime, and the other
// topic's 2 MB/s with 6.4 MB are 20 MB/s with the default of 64 MB.
func TestEarlyReleasesCostOtherTopicsNoSaving(t *testing.T) {
	for _, early := range []bool{false, true} {
		t.Run(fmt.Sprint("early=", early), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 6_400_000)
				steady := &heldQueue{c: c, s: c.services[0], raftGroup: testGroup}
				mixed := &heldQueue{c: c, s: c.services[0], raftGroup: testGroup + 1}

				direct := directShare(steady.s, func() {
					for range 600 {
						mixed.write(100)
						if early { // as a request with a short timeout does
							mixed.mu.Lock()
							mixed.releaseThrough(mixed.released + len(mixed.queue) - 1)
							mixed.mu.Unlock()
						}
						steady.stream(20_000, 10*time.Millisecond, 200*time.Millisecond)
					}
				})
				if direct > 0.1 {
					t.Errorf("%.0f %% of the bytes went directly; followers left out: %v", 100*direct, steady.s.Status().Followers)
				}
			})
		})
	}
}
