package state

import (
	"math"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/budget"
)

// Producers expire by the raft index of their last batch, which is the same on all replicas. The leader determines the
// index up to which all entries are older than producer.id.expiration.ms, and proposes a command with that index. To
// map times to indexes, it periodically records the time and the applied index as a sample. The timestamps in batches
// can't be used, since clients set them.
//
// Every replica takes samples, so that a new leader has them already. If there are many producers,
// checkpoints and the snapshots for followers hold the samples too. Only time that passes while a
// node runs counts. Neither the time between a checkpoint and the next start nor a change of the
// machine's clock makes a producer seem older than it is.

// ageSample says how far the log had been applied at a time.
type ageSample struct {
	at    time.Time
	index uint64
}

// age is an ageSample in an encoded state. It holds an age, because a time of this process means
// nothing to others.
type age struct {
	age   time.Duration
	index uint64
}

// aging knows how old the states of a partition's idempotent producers are.
//
// Invariant: there are at most maxSamples samples, and their indexes do not decrease.
type aging struct {
	samples []ageSample // oldest first
	// quietNext is the raft index that was applied at the last maintenance, and quietSince the one
	// at the maintenance before it. A producer whose last batch is at or below quietSince has sent
	// nothing for a MaintenanceInterval.
	quietSince, quietNext uint64
}

const (
	// maxSamples bounds the age samples of a partition. With 25, an expiry of a day is exact to the
	// hour.
	maxSamples = 25
	// maxAge is the largest age in an encoded state.
	maxAge = math.MaxInt64 / 2 / time.Millisecond * time.Millisecond
	// sweptAtOnce is how many pages of the archive one Sweep reads.
	sweptAtOnce = 1024
)

// sample takes a sample if the last one is old enough, and returns the raft index up to which
// everything is older than expiry, 0 if nothing is known to be.
func (a *aging) sample(now time.Time, applied uint64, expiry time.Duration) (expired uint64) {
	if n := len(a.samples); n == 0 || now.Sub(a.samples[n-1].at) >= expiry/(maxSamples-1) {
		if n == maxSamples { // the samples were taken under a shorter expiry, so half of them are enough now
			for i := 1; i <= n/2; i++ {
				a.samples[i] = a.samples[2*i]
			}
			a.samples = a.samples[:n/2+1]
		}
		a.samples = append(a.samples, ageSample{now, applied})
	}

	past := 0
	for past < len(a.samples) && now.Sub(a.samples[past].at) >= expiry {
		past++
	}
	if past == 0 {
		return 0
	}

	// The newest expired sample is kept, because the command may be lost.
	a.samples = append(a.samples[:0], a.samples[past-1:]...)
	return a.samples[0].index
}

// ages returns the samples for an encoded state.
func (a *aging) ages(now time.Time) []age {
	out := make([]age, len(a.samples))
	for i, s := range a.samples {
		out[i] = age{min(max(0, now.Sub(s.at)), maxAge).Truncate(time.Millisecond), s.index}
	}
	return out
}

// restore sets the samples to those of an encoded state.
func (a *aging) restore(ages []age, now time.Time) {
	a.samples = nil
	for _, x := range ages {
		a.samples = append(a.samples, ageSample{now.Add(-x.age), x.index})
	}
}

// Expiry takes a sample if it is time for one. It returns the command that a leader proposes to forget the producers
// that are older than expiry, or nil.
//
// While there is an archive, each sample is followed by an entry, even if no producer has expired. Only a new entry
// allows a new checkpoint. Without it, the producers of an idle partition would be as young after each restart as they
// were at the last write.
func (m *Machine) Expiry(now time.Time, expiry time.Duration) *CommandProposal {
	m.mu.Lock()
	defer m.mu.Unlock()

	table := m.applied.Producers
	if table.Len() == 0 || expiry <= 0 {
		m.aging.samples = nil
		return nil
	}

	index := m.aging.sample(now, m.applied.Index, expiry)
	newest := m.aging.samples[len(m.aging.samples)-1]
	save := newest.at.Equal(now) && table.ArchiveBytes() > 0
	if index == 0 && !save {
		return nil
	}
	return &CommandProposal{Kind: CommandExpireProducers, Arg: int64(index), Always: save}
}

// ApplyExpiry applies a CommandExpireProducers. Sweep then has work to do.
func (m *Machine) ApplyExpiry(e *raftpb.Entry, index uint64) {
	m.commit(e, Batches{}, func(s *State) { s.Producers.Expire(index) })
}

// NoteQuiet is called at each maintenance. It reports whether Sweep has work to do, because there are more than keep
// active producers, and some have sent nothing since the last call.
func (m *Machine) NoteQuiet(keep int) (sweep bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.aging.quietSince = m.aging.quietNext
	m.aging.quietNext = m.applied.Index
	return m.applied.Producers.ShouldArchive(m.aging.quietSince, keep)
}

// Sweep removes some of the expired producers from the archive. Once none is left, it moves some of the quiet producers
// into the archive, if there are more active ones than keep.
func (m *Machine) Sweep(keep int) (done bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	table := m.applied.Producers
	done = table.Sweep(sweptAtOnce)
	if done && table.ShouldArchive(m.aging.quietSince, keep) {
		done = table.Archive(m.aging.quietSince) == 0
	}
	m.count()
	return done
}

// Totals counts the idempotent producers of all partitions of a node.
type Totals struct {
	Known     atomic.Int64 // producers that are known now
	Bytes     budget.Fair  // about how much memory they take, by topic
	Forgotten atomic.Int64 // producers that have expired
}

// producerCount is a partition's part of the Totals.
type producerCount struct{ known, bytes int64 }

// ProducerBytes returns this partition's part of Totals.Bytes.
func (m *Machine) ProducerBytes() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.counted.bytes
}

// count brings the Totals up to date. mu is held.
func (m *Machine) count() {
	table := m.applied.Producers
	totals := m.cfg.Totals
	if forgotten := table.TakeForgotten(); forgotten > 0 {
		totals.Forgotten.Add(forgotten)
	}

	var now producerCount
	if !m.closed {
		now = producerCount{int64(table.Len()), table.Bytes()}
	}
	if was := m.counted; now != was {
		m.counted = now
		totals.Known.Add(now.known - was.known)
		totals.Bytes.Add(m.cfg.Account, now.bytes-was.bytes)
	}
}
