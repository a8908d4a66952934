package txn

import (
	"errors"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/coord"
)

// noCache makes a coordinator evict every idle id.
var noCache = limits(0, 1000)

func TestAnEvictedIDStillFences(t *testing.T) {
	w := newWorld(t, 1, noCache)
	zombie := w.init("x", anew).ok()
	p := w.init("x", anew).ok()
	if p != (who{zombie.id, zombie.epoch + 1}) || w.log.reads != 1 {
		t.Errorf("%v follows %v, after %d reads", p, zombie, w.log.reads)
	}
	w.join("x", zombie, false, 0).is(ErrFenced)
	w.join("x", p, false, 0).ok()
}

func TestNewAndRecentIDsAreNotRead(t *testing.T) {
	w := newWorld(t, 1, limits(0, 10_000))
	for i := range 100 {
		w.transact(sinkID(i))
		w.transact("billing")
	}
	if w.log.reads != 0 {
		t.Errorf("%d reads", w.log.reads)
	}
}

func TestAListOfOpenTransactionsSkipsTheLeftovers(t *testing.T) {
	w := newWorld(t, 1, noCache)
	for i := range 2000 {
		w.init(sinkID(i), anew).ok()
	}
	w.join(sinkID(0), w.init(sinkID(0), anew).ok(), false, 0).ok()

	w.log.reads = 0
	if list := w.list(true); list[sinkID(0)] != Ongoing || w.log.reads != 1 {
		t.Errorf("%d ids, after %d reads", len(list), w.log.reads)
	}
}

func TestIDsWithTheSameDigestAreNotConfused(t *testing.T) {
	w := newWorld(t, 1)
	w.init("x", anew).ok()
	w.nodes[0].Each(func(st coord.State) { st.(*shard).ids[digestOf("y")] = st.(*shard).ids[digestOf("x")] })
	w.init("y", anew).is(errSameDigest)
}

// An operator may delete records of the topic, which a coordinator notices at the latest when it loads them again.
func TestAnIDWhoseRecordWasDeletedCanBeUsedAgain(t *testing.T) {
	w := newWorld(t, 1, noCache)
	w.init("x", anew).ok()
	y := w.init("y", anew).ok()
	w.log.data = w.log.data[1:]

	w.init("x", anew).is(ErrLoading)
	w.init("x", anew).ok()
	w.join("y", y, false, 0).ok()
}

func TestARecoverySettlesEvictedIDs(t *testing.T) {
	const ids = 2*pageIDs + 10
	recovering := ""
	w := newWorld(t, 1, noCache, func(c *Config) {
		c.Recovering = func(topic string, _ int32) bool { return topic == recovering }
	})
	settle := func(open ...Open) []RecoveryAction {
		for range 3 {
			a := &answered[[]RecoveryAction]{t: t}
			w.nodes[0].Settle(0, open, a.set)
			w.step()
			if !errors.Is(a.err, ErrSettling) {
				return a.ok()
			}
		}
		t.Fatal("the partition does not settle")
		return nil
	}

	committer := w.init("committed", anew).ok()
	w.join("committed", committer, false, 0).ok()
	w.finish("committed", committer, true, true).ok()
	w.join("ongoing", w.init("ongoing", anew).ok(), false, 0).ok()
	var idle []who
	for i := range ids {
		idle = append(idle, w.init(sinkID(i), anew).ok())
	}

	recovering = "t"
	lostMarker := Open{Partition: Partition{Topic: "t"}, Producer: committer.id, Epoch: committer.epoch}
	if got := settle(lostMarker, Open{Partition: Partition{Topic: "t"}, Producer: 1}); !slices.Equal(got, []RecoveryAction{Commit, Torn}) {
		t.Errorf("actions %v", got)
	}
	w.stateIs("ongoing", CompleteAbort)

	recovering = Topic
	settle()
	recovering = ""
	for i, p := range idle {
		w.join(sinkID(i), p, false, 0).is(ErrFenced)
	}
}
