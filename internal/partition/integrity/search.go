package integrity

import (
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

const (
	// maxRangeChecks is how many ranges a leader compares concurrently.
	maxRangeChecks = 8
	// rangeCheckTimeout is how long a leader waits for the responses about one range.
	rangeCheckTimeout = 10 * time.Second
	// rangeCheckBytes is how much a search reads of its own segments for one comparison.
	rangeCheckBytes = 256 << 10
	// maxWaiting is how many scrubbed ranges may wait for their comparison.
	maxWaiting = 256
	// scrubWaitTimeout is how long the scrubber waits for a follower's response once maxWaiting ranges are queued.
	// After that it reads on, and the ranges that do not fit into the queue are left to the next pass.
	scrubWaitTimeout = 2 * time.Second
	// maxSearchPause is the longest time between two searches for the same difference.
	maxSearchPause = time.Hour
)

// rangeCheck is an offset range for which a leader collects the followers' checksums.
type rangeCheck struct {
	from, to int64
	sum      uint64            // the leader's
	answers  map[uint64]uint64 // checksums by replica id
	awaited  []uint64          // replicas that were asked, and have yet to answer
	others   []uint64          // otherReplicas when they were asked
	expires  time.Time
}

// scrubbedRange is a range of offsets that a leader's scrubber has read.
type scrubbedRange struct {
	from, to int64
	sum      uint64
	bytes    int64
}

// search is a leader's search for the records that differ, after a follower has reported a
// different checksum of the applied batches.
type search struct {
	replica multiraft.Peer // whose checksum differs
	next    int64          // first offset that has not been compared
	to      int64
	origin  int64  // of the leader's checksum
	lacks   uint64 // the leader's checksum minus the follower's
	unequal int    // ranges that differed
	unsure  bool   // some ranges could not be compared
}

// unexplained is a difference of checksums for which searches have found no cause, but could not
// compare all records. The follower keeps reporting it.
type unexplained struct {
	lacks        uint64    // as in search
	since, retry time.Time // the end of the first search, and the earliest start of the next
}

// beginSearch searches for the difference that a follower reports, unless a search is under way or
// has just failed to explain it. mu is held.
func (x *ConsistencyChecker) beginSearch(m Message, from multiraft.Peer) {
	last := x.unexplained[from.Node]
	if x.search != nil || last.lacks == m.Sum && x.cfg.Node.Clock.Now().Before(last.retry) {
		return
	}
	p := x.cfg.Partition
	x.search = &search{replica: from, to: min(m.To, p.HighWatermark()), next: p.LogStart(), lacks: m.Sum, origin: m.From}
	p.Schedule(Prove, 0)
}

// putOffSearch doubles the pause before q is repeated. mu is held.
func (x *ConsistencyChecker) putOffSearch(q *search) {
	now := x.cfg.Node.Clock.Now()
	u, ok := x.unexplained[q.replica.Node]
	if !ok || u.lacks != q.lacks {
		u = unexplained{lacks: q.lacks, since: now}
	}
	u.retry = now.Add(min(now.Sub(u.since), maxSearchPause))
	if x.unexplained == nil {
		x.unexplained = map[int32]unexplained{}
	}
	x.unexplained[q.replica.Node] = u
}

// startRangeCheck asks the followers for their checksum of a range that this leader has just read.
// It returns false if too many are under way. mu is held.
func (x *ConsistencyChecker) startRangeCheck(from, to int64, sum uint64, now time.Time) bool {
	if len(x.rangeChecks) >= maxRangeChecks {
		return false
	}
	asked := x.tellAll(Message{Kind: CompareRange, From: from, To: to, Sum: sum})
	if len(asked) > 0 {
		x.rangeChecks = append(x.rangeChecks, rangeCheck{
			from: from, to: to, sum: sum, answers: map[uint64]uint64{}, awaited: asked, others: x.otherReplicas(asked), expires: now.Add(rangeCheckTimeout),
		})
		x.cfg.Partition.Schedule(Prove, rangeCheckTimeout)
	}
	return true
}

// otherReplicas returns the ids in known, in the metadata and in Raft's configuration, each once
// and without this replica's. A majority is counted among all of them: the metadata may be old, and
// a replica may be removed after its answer.
func (x *ConsistencyChecker) otherReplicas(known []uint64) []uint64 {
	r := x.cfg.Partition.Raft()
	ids := slices.Concat(known, r.MemberIDs())
	for _, peer := range r.Peers() {
		ids = append(ids, peer.Replica)
	}
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id uint64) bool { return id == r.ID() })
}

// addWaiting queues a range for its comparison. It joins small ranges, because a scrubber reads
// small files faster than followers answer. mu is held.
func (x *ConsistencyChecker) addWaiting(r scrubbedRange) {
	if n := len(x.waiting); n > 0 && x.waiting[n-1].to == r.from && x.waiting[n-1].bytes < rangeCheckBytes {
		last := &x.waiting[n-1]
		last.to, last.sum, last.bytes = r.to, last.sum+r.sum, last.bytes+r.bytes
	} else if n < maxWaiting {
		x.waiting = append(x.waiting, r)
	}
}

// compareWaiting starts comparing queued ranges until maxRangeChecks is reached. mu is held.
func (x *ConsistencyChecker) compareWaiting(now time.Time) {
	for i, r := range x.waiting {
		if !x.startRangeCheck(r.from, r.to, r.sum, now) {
			x.waiting = slices.Delete(x.waiting, 0, i)
			return
		}
	}
	x.waiting = nil
}

// backlogged reports whether the queue of ranges is full, although the followers are responding.
func (x *ConsistencyChecker) backlogged() bool {
	if x.cfg.Partition.Leading() == 0 {
		return false
	}
	now := x.cfg.Node.Clock.Now()
	x.mu.Lock()
	defer x.mu.Unlock()
	x.compareWaiting(now) // if ranges are left, rangeChecks is full
	return len(x.waiting) == maxWaiting && x.rangeChecks[0].expires.Sub(now) > rangeCheckTimeout-scrubWaitTimeout
}

// takeChecksum records a follower's checksum, and evaluates the range once all have responded. A
// follower responds twice if the scrubber and a search ask for the same range. mu is held.
func (x *ConsistencyChecker) takeChecksum(m Message, from multiraft.Peer) {
	i := slices.IndexFunc(x.rangeChecks, func(s rangeCheck) bool {
		return s.from == m.From && s.to == m.To && slices.Contains(s.awaited, from.Replica)
	})
	if i < 0 {
		return
	}
	s := &x.rangeChecks[i]
	s.awaited = slices.DeleteFunc(s.awaited, func(id uint64) bool { return id == from.Replica })
	if !m.Unable {
		s.answers[from.Replica] = m.Sum
	}
	if len(s.awaited) == 0 {
		x.endRangeCheck(i)
	}
	x.cfg.Partition.Schedule(Prove, 0)
}

func (x *ConsistencyChecker) expireRangeChecks(now time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i := len(x.rangeChecks) - 1; i >= 0; i-- {
		if !now.Before(x.rangeChecks[i].expires) {
			x.endRangeCheck(i)
		}
	}
}

// endRangeCheck takes range i off the list and draws the conclusions from its answers. mu is held.
func (x *ConsistencyChecker) endRangeCheck(i int) {
	s := x.rangeChecks[i]
	x.rangeChecks = slices.Delete(x.rangeChecks, i, i+1)
	others := len(x.otherReplicas(s.others))
	unequal := 0
	for _, sum := range s.answers {
		if sum != s.sum {
			unequal++
		}
	}
	x.cfg.Node.Compared.Add(int64(len(s.answers)))
	x.cfg.Node.Unequal.Add(int64(unequal))
	if q := x.search; q != nil {
		if s.from < q.to && len(s.answers) < others {
			q.unsure = true
		}
		if unequal > 0 {
			q.unequal++
		}
	}
	if unequal > 0 {
		x.resolveMismatch(&s, others+1)
	}
}

// resolveMismatch decides which replicas have diverged in a range whose checksums differ: those
// that disagree with a majority of all replicas, learners included. With only two replicas, the
// leader wins.
func (x *ConsistencyChecker) resolveMismatch(s *rangeCheck, replicas int) {
	majority, onlyTwo := replicas/2+1, replicas == 2
	votes, outvoted := map[uint64]int{s.sum: 1}, false
	for _, sum := range s.answers {
		votes[sum]++
		outvoted = outvoted || sum != s.sum && votes[sum] >= majority
	}
	switch {
	case onlyTwo || votes[s.sum] >= majority:
		if onlyTwo {
			x.cfg.Logger.Error("the two replicas differ, and nothing tells which one is right: the leader's records are taken", "from", s.from, "to", s.to)
		}
		for _, peer := range x.cfg.Partition.Raft().Peers() {
			if sum, ok := s.answers[peer.Replica]; ok && sum != s.sum {
				x.cfg.Logger.Error("a follower's records differ from the group's: it fetches them again", "node", peer.Node, "from", s.from, "to", s.to)
				mismatch := Message{Kind: RangeDiffers, From: s.from, To: s.to}
				peer.Send(transport.KindProof, mismatch.Encode())
			}
		}
	case outvoted:
		x.cfg.Logger.Error("this leader's records differ from what the other replicas agree on: "+
			"it gives up the leadership and fetches them again", "from", s.from, "to", s.to)
		x.reportDiverged(s.to)
	default:
		x.cfg.Logger.Error("replicas differ, and no majority of them agrees: comparing them again in the next scrub pass",
			"from", s.from, "to", s.to, "answers", len(s.answers))
	}
}

// advanceSearch has the next range of the search under way compared, and says whether to go on at
// once:
//
//  1. If everything was compared and answered, end the search.
//  2. Skip the range that this replica has compacted: no two replicas hold the same bytes there.
//  3. Read the next range, without a lock.
//  4. Ask the followers for their checksums of it.
func (x *ConsistencyChecker) advanceSearch(now time.Time) (more bool) {
	q := x.currentSearch()
	if q == nil {
		return false
	}
	q.next = max(q.next, x.cfg.Partition.LogStart())
	if compacted := x.compactedBelow(); q.next < compacted {
		x.mu.Lock()
		q.next, q.unsure = min(compacted, q.to), true
		x.mu.Unlock()
		return true
	}
	sum, next, err := x.checksumOnDisk(q.next, q.to, rangeCheckBytes)
	if q.next < x.compactedBelow() { // compacted during the read: the next step skips the range
		return true
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if err != nil || next <= q.next {
		x.cfg.Logger.Warn("aborting the search for diverged records", "offset", q.next, "error", err)
		x.search = nil
		x.putOffSearch(q)
		return false
	}
	if x.startRangeCheck(q.next, next, sum, now) {
		q.next = next
	} // else the scrubber's ranges have filled the list in the meantime, and this one is tried again
	return true
}

// currentSearch returns the search under way if it has a range to compare now, and ends it if all
// of them were compared.
func (x *ConsistencyChecker) currentSearch() *search {
	x.mu.Lock()
	defer x.mu.Unlock()
	q := x.search
	switch {
	case q == nil:
		return nil
	case q.next < q.to && len(x.rangeChecks) < maxRangeChecks:
		return q
	case q.next < q.to || len(x.rangeChecks) > 0:
		return nil // waits for answers
	}
	x.search = nil
	switch {
	case q.unequal > 0:
	case q.unsure:
		x.putOffSearch(q)
	default:
		x.cfg.Logger.Warn("a follower's records match the leader's, but its running checksum does not: correcting the checksum", "node", q.replica.Node)
		adopt := Message{Kind: AdoptChecksum, From: q.origin, To: q.origin, Sum: q.lacks}
		q.replica.Send(transport.KindProof, adopt.Encode())
	}
	return nil
}
