package txn

import (
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
)

// markerBackoff is the pause between attempts to send markers that partitions have failed to write.
var markerBackoff = clock.Backoff{Min: 20 * time.Millisecond, Max: time.Second}

// fewPartitions is the size up to which a transaction never waits for memory for its markers. Otherwise wide
// transactions with offline partitions could hold up everyone.
const fewPartitions = 16

// marking has the markers of a transaction that are not written yet.
type marking struct {
	id       string
	ending   partition.Ending
	inFlight int
	failed   []Partition   // their markers wait for the next attempt
	backoff  time.Duration // the latest delay between two attempts
}

func (m *marking) isDone() bool { return m.inFlight == 0 && len(m.failed) == 0 }

// sendMarkers sends the markers of a decided transaction, as soon as there is memory for them. Markers that are in
// flight need nothing else to finish, so the wait can't deadlock.
func (s *shard) sendMarkers(t *transaction, o *openTransaction) {
	if len(t.partitions) > fewPartitions && s.memory.markers.isFull() {
		s.postpone(&s.backlog.unmarked, o)
		return
	}

	o.marking = &marking{id: t.id, ending: partition.Ending{
		ProducerID:       t.producer,
		Epoch:            t.epoch,
		Commit:           t.state == PrepareCommit,
		CoordinatorEpoch: int32(s.Term()),
		Number:           t.started,
	}}

	s.memory.markers.add(int64(len(t.partitions)) * markerBytes)
	s.send(o, t.partitions)
	if o.marking.isDone() {
		s.complete(t, o)
	}
}

// resendMarkers sends the markers again that partitions have failed to write.
func (s *shard) resendMarkers(o *openTransaction) {
	failed := o.marking.failed
	o.marking.failed = nil
	s.send(o, failed)
}

func (s *shard) send(o *openTransaction, partitions []Partition) {
	m := o.marking
	m.inFlight += len(partitions)
	for _, p := range partitions {
		var outcome error
		report := s.Callback(func() { s.marked(o, m, p, outcome) })
		s.coordinator.cfg.End(p, m.ending, func(err error) {
			outcome = err
			report()
		})
	}
}

// marked is called with the outcome of a marker that was sent.
func (s *shard) marked(o *openTransaction, m *marking, p Partition, err error) {
	m.inFlight--
	stopped := o.marking != m
	if err == nil || stopped {
		s.memory.markers.add(-markerBytes)
	} else {
		s.markerFailed(o, p, err)
	}

	if !stopped && m.isDone() {
		s.process(o)
	}
	s.processBacklog()
}

func (s *shard) markerFailed(o *openTransaction, p Partition, err error) {
	m := o.marking
	m.failed = append(m.failed, p)
	s.log.Debug("a transaction marker was not written; it is sent again", "id", m.id, "topic", p.Topic, "partition", p.Index, "error", err)
	if !o.timer.IsSet() {
		m.backoff = markerBackoff.Next(m.backoff)
		s.SetTimer(&o.timer, s.coordinator.Now()+m.backoff)
	}
}

// stopMarking gives up the markers that are not in flight, and ignores the outcomes of the others.
func (s *shard) stopMarking(o *openTransaction) {
	if o.marking != nil {
		s.memory.markers.add(-int64(len(o.marking.failed)) * markerBytes)
		o.marking = nil
	}
}

// complete ends a transaction once every partition has its marker. The next transaction need not wait until the
// completion record is written, because its own record comes later in the log. If the completion record is missing, a
// new coordinator only sends the markers again.
func (s *shard) complete(t *transaction, o *openTransaction) {
	if t.writing { // Settle is fencing the producer. If that succeeds, the markers are sent again.
		s.SetTimer(&o.timer, s.coordinator.Now()+retryDelay)
		return
	}

	now := s.coordinator.WallTime()
	s.coordinator.counters.ended(&t.txnMetadata, now)
	t.txnMetadata = t.complete(now)
	s.untrack(t.digest)
	s.save(t)
	s.run(t)
}

// save writes the metadata of a transaction that has ended. The id stays in memory until the log has caught up with it.
func (s *shard) save(t *transaction) {
	t.unsaved = true
	updated := t.updated
	s.Append([]coord.Record{t.record(t.id)}, func(offset int64, err error) {
		if err != nil {
			s.log.Debug("failed to write a transaction's completion record", "id", t.id, "error", err)
			s.SetTimer(&t.saveTimer, s.coordinator.Now()+markerBackoff.Max)
			return
		}
		s.written(t, offset, updated)
		s.release(t)
	}, func(error) {})
}

// saveAgain repeats a failed save, unless a later record has made that unnecessary.
func (s *shard) saveAgain(t *transaction) {
	if !t.unsaved {
		return
	}
	if t.writing { // The older metadata must not follow that write in the log.
		s.SetTimer(&t.saveTimer, s.coordinator.Now()+markerBackoff.Max)
		return
	}
	s.save(t)
}
