package integrity

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/iosched"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// maxQuestions is how many of the leader's checksum requests a follower queues.
const maxQuestions = 2 * maxRangeChecks

// ConsistencyChecker compares a partition's replicas while they run. The leader drives two
// comparisons:
//
//   - The applied batches. Each replica adds up record.Sum of every batch that it applies; the
//     checksum is in checkpoints and snapshots. Now and then the leader tells the followers its
//     checksums at some recent raft indexes, and they compare them with their own (Point).
//   - The batches on disk. As the leader's scrubber reads its segments, the leader tells the
//     followers the checksum of each range that was read. They read the same offsets, and answer
//     with theirs (rangeCheck). Compacted records are left out: replicas agree on the records that
//     survive compaction, not on the bytes.
//
// Where applied checksums differ, the leader compares ranges of the log until it knows which
// offsets differ (search). A majority of all replicas, learners included, decides which one is
// wrong. With only two replicas the leader wins, and an error is logged. Without a majority nothing
// is decided, and the next pass compares again.
type ConsistencyChecker struct {
	cfg     *Config
	health  *Health
	Cleaned Cleaned

	applied  atomic.Bool // an entry was applied since the last call of TellFollowers
	tellDue  atomic.Bool // the next step sends the checksums to the followers
	expected atomic.Bool // expecting is not empty

	// mu is taken after the lock of the applied state.
	mu     sync.Mutex
	recent recentPoints

	// A follower uses these fields.
	expecting     []Point   // the leader's points at indexes that this follower has yet to apply
	expectingTerm uint64    // the term in which those points arrived
	questions     []request // the CompareRange messages that wait for a response
	adopt         *Message  // the leader's correction of the running checksum, until a step applies it

	// The leader uses these fields.
	toldAt      uint64                // the applied index at which this leader last sent its points
	rangeChecks []rangeCheck          // the comparisons that wait for the followers' checksums
	waiting     []scrubbedRange       // queued until rangeChecks has a free slot
	search      *search               // the search under way, or nil
	unexplained map[int32]unexplained // by node
}

// request is a message from the leader that waits for this replica's response.
type request struct {
	m    Message
	from multiraft.Peer
}

// NewConsistencyChecker returns a checker that reports divergence to health.
func NewConsistencyChecker(cfg *Config, health *Health) *ConsistencyChecker {
	return &ConsistencyChecker{cfg: cfg, health: health, Cleaned: Cleaned{cfg: cfg, health: health}}
}

// TellFollowers reports whether any entry was applied since its last call. If so, the next step sends the applied
// checksums to the followers. It takes no lock, because that could deadlock: the manager calls it with the manager's
// lock held, and other goroutines take that lock while they hold the checker's.
func (x *ConsistencyChecker) TellFollowers() bool {
	applied := x.applied.Swap(false)
	if !applied {
		return false
	}
	x.tellDue.Store(true)
	return true
}

// NoteApplied is called with the applied state after each entry, with the state locked.
func (x *ConsistencyChecker) NoteApplied(at Point) {
	x.applied.Store(true)
	keep := at.Index%pointSteps[0] == 0
	if !keep && !x.expected.Load() {
		return
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	if keep {
		x.recent.add(at)
	}
	x.compareExpected(at)
}

// compareExpected compares at with the leader's point for the same index, if the leader has sent such a point. mu is
// held.
func (x *ConsistencyChecker) compareExpected(at Point) {
	i := slices.IndexFunc(x.expecting, func(p Point) bool { return p.Index == at.Index })
	if i < 0 {
		return
	}

	leaderPoint := x.expecting[i]
	x.expecting = slices.Delete(x.expecting, i, i+1)
	x.expected.Store(len(x.expecting) > 0)

	// A point of an earlier term does not count, because a later leader may have lost cached entries.
	if x.expectingTerm == x.cfg.Partition.Raft().Status().Term {
		x.compare(leaderPoint, at)
	}
}

// compare is a follower's comparison of the leader's point with its own. mu is held, and the
// applied state may be locked.
func (x *ConsistencyChecker) compare(leader, own Point) {
	// Checksums that were counted from different origins can't be compared. The search that the
	// leader starts then compares the records themselves, and has this replica take over the
	// leader's checksum.
	if leader.Origin == own.Origin {
		x.cfg.Node.Compared.Add(1)
		if leader.Sum == own.Sum {
			return
		}
		x.cfg.Node.Unequal.Add(1)
		x.cfg.Logger.Error("checksum of applied batches differs from the leader's; the leader will compare the records", "index", own.Index, "end", own.End)
	}

	x.cfg.tellLeader(Message{Kind: PointDiffers, From: leader.Origin, To: own.End, Sum: leader.Sum - own.Sum})
}

// tellLeader sends a message to the leader, if another replica is known to lead.
func (c *Config) tellLeader(m Message) {
	r := c.Partition.Raft()
	if r == nil {
		return
	}

	leader := r.Status().Leader
	for _, peer := range r.Peers() {
		if peer.Replica == leader {
			peer.Send(transport.KindProof, m.Encode())
		}
	}
}

// tellAll sends a message to all other replicas and returns their ids.
func (x *ConsistencyChecker) tellAll(m Message) (told []uint64) {
	r := x.cfg.Partition.Raft()
	if r == nil {
		return nil
	}

	body := m.Encode()
	for _, peer := range r.Peers() {
		peer.Send(transport.KindProof, body)
		told = append(told, peer.Replica)
	}
	return told
}

// Receive takes a message from another replica. It runs on the raft shard, so it must not read the disk.
func (x *ConsistencyChecker) Receive(body []byte, from multiraft.Peer) {
	m, err := DecodeMessage(body)
	if err != nil {
		x.cfg.Logger.Warn("dropping a malformed consistency check message", "from", from.Node, "error", err)
		return
	}

	leads := x.cfg.Partition.Leading() != 0
	raft := x.cfg.Partition.Raft()
	fromLeader := raft != nil && raft.Status().Leader == from.Replica
	if !accepts(m.Kind, leads, fromLeader) {
		return
	}

	switch {
	case m.Kind >= AskCleaned:
		x.Cleaned.receive(m, from)
	case leads:
		x.receiveAsLeader(m, from)
	default:
		x.receiveAsFollower(m, from)
	}
}

// accepts reports whether a replica handles a message of a kind. A leader handles only the kinds that followers send. A
// follower handles only the other kinds, and only from its current leader, not from the leader of an earlier term.
func accepts(kind Kind, leads, fromLeader bool) bool {
	switch kind {
	case PointDiffers, RangeChecksum, CleanedTo, WantCleaned:
		return leads
	}
	return !leads && fromLeader
}

func (x *ConsistencyChecker) receiveAsLeader(m Message, from multiraft.Peer) {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch m.Kind {
	case PointDiffers:
		x.beginSearch(m, from)
	case RangeChecksum:
		x.takeChecksum(m, from)
	}
}

func (x *ConsistencyChecker) receiveAsFollower(m Message, from multiraft.Peer) {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch m.Kind {
	case LeaderPoints:
		x.takePoints(m.Points)
	case CompareRange:
		if len(x.questions) < maxQuestions {
			x.questions = append(x.questions, request{m: m, from: from})
			x.cfg.Partition.Schedule(Prove, 0)
		}
	case RangeDiffers:
		x.reportDiverged(m.To)
	case AdoptChecksum:
		x.adopt = &m
		x.cfg.Partition.Schedule(Prove, 0)
	}
}

// reportDiverged reports that some records below the offset to are not those of the Raft group. That no longer matters
// if retention has deleted them meanwhile.
func (x *ConsistencyChecker) reportDiverged(to int64) {
	if to > x.cfg.Partition.LogStart() {
		x.health.MarkDiverged()
	}
}

// takePoints compares a leader's points with this replica's, and keeps those that it has yet to
// reach. mu is held.
func (x *ConsistencyChecker) takePoints(points []Point) {
	x.expecting = x.expecting[:0]
	x.expectingTerm = x.cfg.Partition.Raft().Status().Term
	for _, leaderPoint := range points {
		if own, ok := x.recent.at(leaderPoint.Index); ok {
			x.compare(leaderPoint, own)
		} else {
			x.expecting = append(x.expecting, leaderPoint)
		}
	}
	x.expected.Store(len(x.expecting) > 0)

	// One of the points may be at the index that is applied now, for which NoteApplied is not called again. Step
	// compares that point.
	x.cfg.Partition.Schedule(Prove, 0)
}

// Step does one unit of work: it responds to a checksum request, sends the applied checksums to the
// followers, or advances a search. It reports whether more work is ready.
func (x *ConsistencyChecker) Step() (more bool) {
	now := x.cfg.Node.Clock.Now()
	x.adoptChecksum()
	x.Cleaned.step()

	// A follower compares its current point, and responds to one checksum request.
	var at Point
	var question *request
	x.cfg.Partition.Applied(func(applied *Point) {
		at = *applied
		x.mu.Lock()
		defer x.mu.Unlock()

		x.compareExpected(at)
		if len(x.questions) > 0 {
			first := x.questions[0]
			question = &first
			x.questions = slices.Delete(x.questions, 0, 1)
		}
		more = len(x.questions) > 0
	})
	if question != nil {
		x.answer(question)
	}

	if x.cfg.Partition.Leading() == 0 {
		x.dropLeaderState()
		return more
	}
	searching := x.stepAsLeader(at, now)
	return more || searching
}

// stepAsLeader is the leader's part of Step. at is the applied state.
func (x *ConsistencyChecker) stepAsLeader(at Point, now time.Time) (more bool) {
	x.expireRangeChecks(now)
	x.tellPoints(at)
	more = x.advanceSearch(now)

	x.mu.Lock()
	defer x.mu.Unlock()
	x.compareWaiting(now)
	return more
}

// dropLeaderState abandons the comparisons that this replica has begun while it was the leader.
func (x *ConsistencyChecker) dropLeaderState() {
	x.mu.Lock()
	defer x.mu.Unlock()

	x.rangeChecks = nil
	x.waiting = nil
	x.search = nil
	x.unexplained = nil
}

// answer reads the records that a leader asks for, and sends it their checksum. It can't compute
// the checksum if a record is unreadable, or if compaction may have changed the range here.
func (x *ConsistencyChecker) answer(q *request) {
	sum, reached, err := x.checksumOnDisk(q.m.From, q.m.To, maxOffset)
	complete := err == nil && reached == q.m.To

	// The leader's last batch ends where the range does. If none does here, the records differ, and so must the checksum.
	if errors.Is(err, errOtherEnd) {
		sum++
		complete = true
	}

	unable := !complete || q.m.From < x.compactedBelow()
	m := Message{Kind: RangeChecksum, From: q.m.From, To: q.m.To, Sum: sum, Unable: unable}
	q.from.Send(transport.KindProof, m.Encode())
}

var (
	errRange    = errors.New("partition: the range can't be read")
	errOtherEnd = errors.New("partition: no batch ends where the range does")
)

// checksumOnDisk adds up the checksums of the batches of [from, to), and stops after about maxBytes.
// next is the offset that it has reached. Corruption is reported, and returned as an error.
func (x *ConsistencyChecker) checksumOnDisk(from, to, maxBytes int64) (sum uint64, next int64, err error) {
	if to > x.cfg.Partition.HighWatermark() || from < x.cfg.Partition.LogStart() {
		return 0, from, errRange
	}

	next = from
	for next < to && maxBytes > 0 {
		readBytes := int(min(maxBytes, int64(x.cfg.Node.ChunkBytes)))
		b, _, err := x.health.Read(segment.Request{Class: iosched.Scrub, Offset: next, Limit: to, MaxBytes: readBytes})
		if err != nil {
			return sum, next, errors.Join(errRange, err)
		}
		if len(b) == 0 {
			return sum, next, errOtherEnd
		}
		maxBytes -= int64(len(b))

		err = record.Each(b, func(h record.Header, _ []byte) error {
			if h.BaseOffset != next {
				sum++ // A batch that begins at another offset than expected must change the checksum.
			}
			sum += record.Sum(h)
			next = h.LastOffset() + 1
			return nil
		})
		if err != nil {
			return sum, next, err
		}
	}
	return sum, next, nil
}

// compactedBelow returns the offset below which this replica's batches may differ from the applied
// ones. The caller must not have acquired the store's generation.
func (x *ConsistencyChecker) compactedBelow() (below int64) {
	below = maxOffset // This is the result if the store is closed.
	_ = x.cfg.Store.With(func(l *segment.Log) error {
		below = l.State().Holes
		return nil
	})
	return below
}

// tellPoints sends the followers this leader's current point and some recent ones, if TellFollowers
// has asked for it and anything was applied since the last time.
func (x *ConsistencyChecker) tellPoints(at Point) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.tellDue.Load() || x.toldAt == at.Index {
		return
	}
	x.tellDue.Store(false)
	x.toldAt = at.Index

	m := Message{Kind: LeaderPoints, Points: []Point{at}}
	for _, ring := range x.recent.rings {
		if len(ring) > 0 && ring[len(ring)-1].Index != at.Index {
			m.Points = append(m.Points, ring[len(ring)-1])
		}
	}
	x.tellAll(m)
}

// adoptChecksum corrects the running checksum, after the leader has found this replica's records
// equal to its own.
func (x *ConsistencyChecker) adoptChecksum() {
	var m *Message
	x.cfg.Partition.Applied(func(at *Point) {
		x.mu.Lock()
		defer x.mu.Unlock()

		m = x.adopt
		if m == nil {
			return
		}
		x.adopt = nil
		at.Sum += m.Sum
		at.Origin = m.From

		// The earlier points have the uncorrected checksum, so they must not be compared any more.
		x.recent = recentPoints{}
		x.expecting = nil
		x.expected.Store(false)
	})
	if m == nil {
		return
	}

	x.cfg.Logger.Warn("corrected the running checksum of applied batches; the records are intact", "by", m.Sum)
	x.cfg.Partition.MarkDirty()
}

// Scrubbed is called with each range that the scrubber has read. A leader then asks the followers for their checksums
// of that range. The caller must not have acquired the store's generation.
func (x *ConsistencyChecker) Scrubbed(out *segment.Scrubbed) {
	p := x.cfg.Partition
	if p.Leading() == 0 || x.health.Ineligible() || out.To > p.HighWatermark() {
		return
	}

	// Offsets that were deleted or compacted are left out.
	from := max(out.From, p.LogStart(), x.compactedBelow())
	if from >= out.To {
		return
	}

	// If the scrubber's checksum is not that of this range, the range is read again. Compaction may overtake that read.
	sum := out.Sum
	if from > out.From || out.Damage != nil {
		var err error
		sum, _, err = x.checksumOnDisk(from, out.To, maxOffset)
		if err != nil || from < x.compactedBelow() {
			return
		}
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	x.addWaiting(scrubbedRange{from: from, to: out.To, sum: sum, bytes: out.Bytes})
	x.compareWaiting(x.cfg.Node.Clock.Now())
}
