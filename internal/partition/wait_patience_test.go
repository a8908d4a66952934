package partition

import (
	"errors"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/segment"
)

// awaitManyBytes returns the waiter of a fetch whose fetch.min.bytes is far away.
func awaitManyBytes(p *Partition) *Waiter {
	w := NewWaiter()
	p.Watchers().Add(new(Watch), w, p.Watchers().Version(), false)
	w.Await(1 << 20)
	return w
}

// measureFrom asks a partition what a waiting fetch would ask it.
func measureFrom(p *Partition, offset int64) (FetchResult, error) {
	return p.Fetch(FetchRequest{
		Offset: offset, MaxBytes: 1 << 20, CurrentLeaderEpoch: noEpoch, LastFetchedEpoch: noEpoch, Measure: new(segment.Position),
	})
}

// A response ends with its segment. If the fetch slept on, the records of the next segment would miss its deadline, and
// wait for up to twice fetch.max.wait.ms.
func TestANewSegmentWakesAFetchThatWaitsForMoreBytes(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	p := c.leader.p
	w := awaitManyBytes(p)

	for range 1000 {
		c.send(batchSpec{records: 2})
		c.flow()

		res, err := measureFrom(p, 0)
		if err != nil {
			t.Fatal(err)
		}
		if !res.More {
			continue
		}

		if !fired(w) {
			t.Errorf("the response can't grow beyond its %d bytes, but the fetch sleeps on", res.Available)
		}
		return
	}
	t.Fatal("no segment was rolled")
}

func TestAFetchThatWaitsForMoreBytesLearnsThatItsOffsetWasDeleted(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	p := c.leader.p
	c.send(batchSpec{records: 2})
	c.flow()
	w := awaitManyBytes(p)

	p.DeleteRecords(2, func(int64, error) {})
	c.flow()
	c.send(batchSpec{records: 2})
	c.flow()

	_, err := measureFrom(p, 0)
	if _, outOfRange := errors.AsType[*OffsetOutOfRangeError](err); !outOfRange {
		t.Fatalf("got %v", err)
	}
	if !fired(w) {
		t.Error("the fetch has an error to report, but sleeps on, even after a further write")
	}
}
