package txn

import (
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// A producer has used up the epochs of its producer id, and another instance takes over its
// transactional id. The new instance gets a new producer id. The old one asks to go on with its old
// id and epoch. It must be fenced, and must not get the identity of the new instance.
func TestAProducerWithTheLastEpochIsFencedByItsSuccessor(t *testing.T) {
	w := newWorld(t, 1)
	old := w.init("x", anew).ok()
	for old.epoch < maxEpoch {
		old = w.init("x", old).ok()
	}
	next := w.init("x", anew).ok()
	if next.id == old.id || next.epoch != 0 {
		t.Fatalf("%v follows %v", next, old)
	}
	if again := w.init("x", old); again.err == nil {
		t.Errorf("%v was replaced by %v, and goes on as %v", old, next, again.value)
	}
}

// The same, but the old instance commits the transaction that the new one has aborted. The answer
// must not be that it is committed.
func TestAnAbortedTransactionOfTheLastEpochIsNotConfirmed(t *testing.T) {
	w := newWorld(t, 1)
	old := w.init("x", anew).ok()
	for old.epoch < maxEpoch {
		old = w.init("x", old).ok()
	}
	w.join("x", old, false, 1).ok()
	next := w.init("x", anew).ok() // aborts it
	w.join("x", next, false, 2).ok()
	w.finish("x", next, true, false).ok()
	if end := w.finish("x", old, true, true); end.err == nil {
		t.Errorf("the transaction of %v was aborted by %v, and its commit is confirmed; the producer goes on as %v", old, next, end.value)
	}
}

// The timeout of a transaction with the last epoch raises the epoch to 32767, which no producer is
// given. A client can send it nevertheless. No epoch would be left to end its transaction with.
func TestTheEpochThatFencesCannotBeUsed(t *testing.T) {
	w := newWorld(t, 1)
	old := w.init("x", anew).ok()
	for old.epoch < maxEpoch {
		old = w.init("x", old).ok()
	}
	w.join("x", old, false, 1).ok()
	w.clock.Advance(2 * time.Minute)
	w.stateIs("x", CompleteAbort)
	fencing := who{old.id, math.MaxInt16}
	joined := w.join("x", fencing, false, 2)
	w.clock.Advance(2 * time.Minute)
	for _, m := range w.markers {
		if m.Epoch < 0 {
			t.Errorf("partition %d gets a marker with epoch %d, and ignores it", m.Index, m.Epoch)
		}
	}
	joined.is(ErrFenced)
	w.finish("x", fencing, false, true).is(ErrFenced)
	if next := w.init("x", old).ok(); next.id == old.id || next.epoch != 0 {
		t.Errorf("%v follows %v", next, old)
	}
}

// A coordinator of release e197422 answers a request with the epoch of tag 10000 with the record's
// epoch, whatever that is. With epoch 32767 the producer's next commit would overflow the epoch,
// and no partition would take its markers. So that release must not find the tag beside this epoch,
// unless a new producer id follows.
func TestThePreviousReleaseCannotHandOutTheEpochThatFences(t *testing.T) {
	last := &transaction{txnMetadata: newMetadata(7)}
	last.epoch, last.state = maxEpoch, Ongoing
	aborted := last.aborted(true, 1)
	committed, _, _ := last.afterEnd(&EndRequest{
		ProducerID: 7, Epoch: maxEpoch, Commit: true, Raises: true, NewProducerID: 8,
	}, 1)
	for name, c := range map[string]struct {
		txnMetadata
		visible bool
	}{
		"being aborted":           {aborted, false},
		"aborted":                 {aborted.complete(2), false},
		"being committed":         {committed, true},
		"committed with a new id": {committed.complete(2), true},
	} {
		value := c.record("x").Value
		v, visible := kmsg.NewTxnMetadataValue(), false
		if err := v.ReadFrom(value); err != nil {
			t.Fatal(err)
		}
		v.UnknownTags.Each(func(tag uint32, _ []byte) { visible = visible || tag == 10_000 })
		if visible != c.visible {
			t.Errorf("%s: the previous release finds the earlier epoch: %v", name, visible)
		}
		if loaded, err := parseMetadata(value); err != nil || loaded.previousEpoch != maxEpoch {
			t.Errorf("%s: this release loads the earlier epoch %d, %v", name, loaded.previousEpoch, err)
		}
	}
}

// The end of a transaction with the last epoch gives the producer a new id at once. The producer
// may abort its next transaction while the markers are still missing. It must not be told that the
// id is unknown, because clients do not recover from that.
func TestAnAbortWithTheNextProducerIDWaitsForTheMarkers(t *testing.T) {
	w := newWorld(t, 1)
	f := newMetadata(7)
	f.epoch, f.timeout = maxEpoch, 60_000
	r, b := f.record("x"), record.NewBuilder()
	b.Add(0, r.Key, r.Value)
	batch, err := b.Build()
	if err != nil {
		t.Fatal(err)
	}
	w.log.data, w.log.end = [][]byte{batch}, 1
	w.lead(0)
	w.join("x", who{7, maxEpoch}, false, 1).ok()
	w.away = true
	next := &answered[who]{t: t}
	w.nodes[0].End(EndRequest{ID: "x", ProducerID: 7, Epoch: maxEpoch, Commit: true, Raises: true, NewProducerID: 8},
		func(id int64, epoch int16, err error) { next.set(who{id, epoch}, err) })
	abort := w.finish("x", next.ok(), false, true)
	abort.waits()
	w.away = false
	w.clock.Advance(markerBackoff.Min)
	if got := abort.ok(); got != (who{8, 1}) {
		t.Errorf("the producer goes on as %v", got)
	}
}
