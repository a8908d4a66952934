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
	replica  multiraft.Peer // the follower whose checksum differs
	next, to int64          // the offsets [next, to) remain to be compared
	origin   int64          // of the leader's checksum
	delta    uint64         // the leader's checksum minus the follower's
	unequal  int            // the number of ranges that differed
	unsure   bool           // some ranges could not be compared
}

// unexplained is a difference between checksums for which searches have found no cause, although
// they could not compare all records. The follower keeps reporting it.
type unexplained struct {
	delta uint64    // as in search
	since time.Time // the end of the first search
	retry time.Time // the earliest start of the next search
}

// afterSearch returns the state after a search for the difference delta has ended without a result. The pause before the
// next search is as long as the difference has been known, so it doubles. For a new difference there is no pause.
func (u unexplained) afterSearch(delta uint64, now time.Time) unexplained {
	if u == (unexplained{}) || u.delta != delta {
		u = unexplained{delta: delta, since: now}
	}
	u.retry = now.Add(min(now.Sub(u.since), maxSearchPause))
	return u
}

// beginSearch searches for the difference that a follower reports, unless a search is under way or
// has just failed to explain it. mu is held.
func (x *ConsistencyChecker) beginSearch(m Message, from multiraft.Peer) {
	if x.search != nil {
		return
	}
	last := x.unexplained[from.Node]
	if last.delta == m.Sum && x.cfg.Node.Clock.Now().Before(last.retry) {
		return
	}

	p := x.cfg.Partition
	x.search = &search{replica: from, to: min(m.To, p.HighWatermark()), next: p.LogStart(), delta: m.Sum, origin: m.From}
	p.Schedule(Prove, 0)
}

// postponeSearch delays the repetition of a search that has ended without a result. mu is held.
func (x *ConsistencyChecker) postponeSearch(s *search) {
	if x.unexplained == nil {
		x.unexplained = map[int32]unexplained{}
	}
	node := s.replica.Node
	x.unexplained[node] = x.unexplained[node].afterSearch(s.delta, x.cfg.Node.Clock.Now())
}

// startRangeCheck asks the followers for their checksum of a range that this leader has just read.
// It returns false if too many are under way. mu is held.
func (x *ConsistencyChecker) startRangeCheck(from, to int64, sum uint64, now time.Time) bool {
	if len(x.rangeChecks) >= maxRangeChecks {
		return false
	}

	asked := x.tellAll(Message{Kind: CompareRange, From: from, To: to, Sum: sum})
	if len(asked) == 0 {
		return true // There is nobody to compare with.
	}

	x.rangeChecks = append(x.rangeChecks, rangeCheck{
		from:    from,
		to:      to,
		sum:     sum,
		answers: map[uint64]uint64{},
		awaited: asked,
		others:  x.otherReplicas(asked),
		expires: now.Add(rangeCheckTimeout),
	})
	x.cfg.Partition.Schedule(Prove, rangeCheckTimeout)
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
	if len(x.waiting) > 0 {
		last := &x.waiting[len(x.waiting)-1]
		if last.to == r.from && last.bytes < rangeCheckBytes {
			last.to = r.to
			last.sum += r.sum
			last.bytes += r.bytes
			return
		}
	}

	if len(x.waiting) < maxWaiting {
		x.waiting = append(x.waiting, r)
	}
}

// compareWaiting starts comparing queued ranges until maxRangeChecks is reached. mu is held.
func (x *ConsistencyChecker) compareWaiting(now time.Time) {
	for i, r := range x.waiting {
		started := x.startRangeCheck(r.from, r.to, r.sum, now)
		if !started {
			x.waiting = slices.Delete(x.waiting, 0, i)
			return
		}
	}
	x.waiting = nil
}

// backlogged starts the comparisons that it can, and reports whether the scrubber must wait. That is so if the queue of
// ranges is still full, and the oldest comparison began less than scrubWaitTimeout ago.
func (x *ConsistencyChecker) backlogged() bool {
	if x.cfg.Partition.Leading() == 0 {
		return false
	}

	now := x.cfg.Node.Clock.Now()
	x.mu.Lock()
	defer x.mu.Unlock()

	x.compareWaiting(now)
	if len(x.waiting) != maxWaiting {
		return false
	}

	// Ranges are left in the queue, so rangeChecks is full.
	oldestBegan := x.rangeChecks[0].expires.Add(-rangeCheckTimeout)
	return now.Sub(oldestBegan) < scrubWaitTimeout
}

// takeChecksum records a follower's checksum, and evaluates the range once all have responded. A
// follower responds twice if the scrubber and a search ask for the same range. mu is held.
func (x *ConsistencyChecker) takeChecksum(m Message, from multiraft.Peer) {
	i := slices.IndexFunc(x.rangeChecks, func(c rangeCheck) bool {
		return c.from == m.From && c.to == m.To && slices.Contains(c.awaited, from.Replica)
	})
	if i < 0 {
		return
	}

	check := &x.rangeChecks[i]
	check.awaited = slices.DeleteFunc(check.awaited, func(id uint64) bool { return id == from.Replica })
	if !m.Unable {
		check.answers[from.Replica] = m.Sum
	}

	if len(check.awaited) == 0 {
		x.endRangeCheck(i)
	}
	x.cfg.Partition.Schedule(Prove, 0)
}

// expireRangeChecks evaluates the comparisons that have timed out, with the responses that they have.
func (x *ConsistencyChecker) expireRangeChecks(now time.Time) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for i := len(x.rangeChecks) - 1; i >= 0; i-- {
		if !now.Before(x.rangeChecks[i].expires) {
			x.endRangeCheck(i)
		}
	}
}

// endRangeCheck takes comparison i off the list, and evaluates its responses. mu is held.
func (x *ConsistencyChecker) endRangeCheck(i int) {
	check := x.rangeChecks[i]
	x.rangeChecks = slices.Delete(x.rangeChecks, i, i+1)
	followers := len(x.otherReplicas(check.others))

	unequal := 0
	for _, sum := range check.answers {
		if sum != check.sum {
			unequal++
		}
	}
	x.cfg.Node.Compared.Add(int64(len(check.answers)))
	x.cfg.Node.Unequal.Add(int64(unequal))

	if s := x.search; s != nil {
		if check.from < s.to && len(check.answers) < followers {
			s.unsure = true
		}
		if unequal > 0 {
			s.unequal++
		}
	}

	if unequal > 0 {
		x.resolveMismatch(&check, followers+1)
	}
}

// voteResult says whose records count in a range whose checksums differ.
type voteResult int

const (
	noMajority        voteResult = iota // nothing is decided
	leaderHasMajority                   // the followers that differ from the leader have diverged
	leaderBreaksTie                     // there are only two replicas, and the follower counts as diverged
	leaderOutvoted                      // the leader has diverged
)

// vote decides between the leader's checksum of a range and the followers' answers. replicas counts all replicas of the
// partition, including the leader, the learners and those that have not answered.
func vote(leaderSum uint64, answers map[uint64]uint64, replicas int) voteResult {
	if replicas == 2 {
		return leaderBreaksTie
	}

	votes := map[uint64]int{leaderSum: 1}
	for _, sum := range answers {
		votes[sum]++
	}

	majority := replicas/2 + 1
	if votes[leaderSum] >= majority {
		return leaderHasMajority
	}
	for _, count := range votes {
		if count >= majority {
			return leaderOutvoted
		}
	}
	return noMajority
}

// resolveMismatch marks the replicas as diverged that lose the vote about a range whose checksums differ. mu is held.
func (x *ConsistencyChecker) resolveMismatch(check *rangeCheck, replicas int) {
	switch vote(check.sum, check.answers, replicas) {
	case leaderHasMajority:
		x.tellDiverged(check)

	case leaderBreaksTie:
		x.cfg.Logger.Error("the two replicas differ, and nothing tells which one is right: the leader's records are taken",
			"from", check.from, "to", check.to)
		x.tellDiverged(check)

	case leaderOutvoted:
		x.cfg.Logger.Error("this leader's records differ from what the other replicas agree on: "+
			"it gives up the leadership and fetches them again", "from", check.from, "to", check.to)
		x.reportDiverged(check.to)

	case noMajority:
		x.cfg.Logger.Error("replicas differ, and no majority of them agrees: comparing them again in the next scrub pass",
			"from", check.from, "to", check.to, "answers", len(check.answers))
	}
}

// tellDiverged sends RangeDiffers to the followers whose checksum of a range differs from the leader's.
func (x *ConsistencyChecker) tellDiverged(check *rangeCheck) {
	for _, peer := range x.cfg.Partition.Raft().Peers() {
		sum, answered := check.answers[peer.Replica]
		if !answered || sum == check.sum {
			continue
		}

		x.cfg.Logger.Error("a follower's records differ from the group's: it fetches them again",
			"node", peer.Node, "from", check.from, "to", check.to)
		mismatch := Message{Kind: RangeDiffers, From: check.from, To: check.to}
		peer.Send(transport.KindProof, mismatch.Encode())
	}
}

// advanceSearch starts the comparison of the search's next range, and reports whether more work is
// ready:
//
//  1. If everything was compared and answered, end the search.
//  2. Skip the range that this replica has compacted: no two replicas hold the same bytes there.
//  3. Read the next range, without a lock.
//  4. Ask the followers for their checksums of it.
func (x *ConsistencyChecker) advanceSearch(now time.Time) (more bool) {
	s := x.currentSearch()
	if s == nil {
		return false
	}

	s.next = max(s.next, x.cfg.Partition.LogStart())
	if compacted := x.compactedBelow(); s.next < compacted {
		x.mu.Lock()
		s.next = min(compacted, s.to)
		s.unsure = true
		x.mu.Unlock()
		return true
	}

	sum, next, err := x.checksumOnDisk(s.next, s.to, rangeCheckBytes)
	if s.next < x.compactedBelow() {
		return true // The range was compacted during the read, and the next step skips it.
	}

	x.mu.Lock()
	defer x.mu.Unlock()

	if err != nil || next <= s.next {
		x.cfg.Logger.Warn("aborting the search for diverged records", "offset", s.next, "error", err)
		x.search = nil
		x.postponeSearch(s)
		return false
	}

	// The scrubber's ranges may have filled the list during the read. A later step then reads this range again.
	started := x.startRangeCheck(s.next, next, sum, now)
	if started {
		s.next = next
	}
	return true
}

// currentSearch returns the search under way if it has a range to compare now, and ends it if all
// of them were compared.
func (x *ConsistencyChecker) currentSearch() *search {
	x.mu.Lock()
	defer x.mu.Unlock()

	s := x.search
	if s == nil {
		return nil
	}

	rangesLeft := s.next < s.to
	if rangesLeft && len(x.rangeChecks) < maxRangeChecks {
		return s
	}
	if !rangesLeft && len(x.rangeChecks) == 0 {
		x.endSearch(s)
	}
	return nil
}

// endSearch ends a search whose comparisons are all complete. mu is held.
func (x *ConsistencyChecker) endSearch(s *search) {
	x.search = nil
	if s.unequal > 0 {
		return // resolveMismatch has handled the ranges that differ.
	}
	if s.unsure {
		x.postponeSearch(s)
		return
	}

	x.cfg.Logger.Warn("a follower's records match the leader's, but its running checksum does not: correcting the checksum", "node", s.replica.Node)
	adopt := Message{Kind: AdoptChecksum, From: s.origin, To: s.origin, Sum: s.delta}
	s.replica.Send(transport.KindProof, adopt.Encode())
}
