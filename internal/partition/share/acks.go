package share

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// The types of acknowledgements, numbered as in Kafka's protocol.
const (
	Gap int8 = iota // the offset has no record
	Accept
	Release
	Reject
	Renew // KIP-1222
)

// Chronik's own types of acknowledgements, which only requests without a share session may use. Kafka rejects them
// and changes nothing, so a sender can fall back to Kafka's types.
const (
	// Withdraw ends the lock of a record that has never reached its worker. The delivery is not counted.
	Withdraw int8 = 100 + iota
	// BackOff keeps the lock. When that is released or expires, the redelivery waits for at least Settings.Backoff, and
	// lets first attempts go ahead.
	BackOff
	// CheckDue fails with ErrNotDue if a leader change may have brought the record's last attempt forward. The lock has
	// then ended without counting the delivery, and the record is delayed. Otherwise it changes nothing.
	CheckDue
)

// Ack acknowledges the offsets from First to Last. Types has one type for all of them, or one per
// offset.
type Ack struct {
	First, Last int64
	Types       []int8
}

// CheckAcks returns ErrMalformed unless the offsets ascend and no acknowledgement type exceeds
// highest, except for those in also.
func CheckAcks(acks []Ack, highest int8, also ...int8) error {
	unknown := func(kind int8) bool { return (kind < Gap || kind > highest) && !slices.Contains(also, kind) }

	last := int64(-1)
	for _, a := range acks {
		switch {
		case a.First <= last || a.Last < a.First || a.Last == math.MaxInt64:
			return fmt.Errorf("%w: offsets must ascend", ErrMalformed)
		case len(a.Types) != 1 && int64(len(a.Types)) != a.Last-a.First+1:
			return fmt.Errorf("%w: a batch needs one type, or one for each offset", ErrMalformed)
		case slices.ContainsFunc(a.Types, unknown):
			return fmt.Errorf("%w: this request allows the types 0 to %d", ErrMalformed, highest)
		}
		last = a.Last
	}
	return nil
}

// Tally counts records by the type of their acknowledgement. It has only Kafka's types.
type Tally [Renew + 1]int64

// Acknowledge applies acks, which must have passed CheckAcks, and adds them to tally. If it returns
// an error, it has applied none, except for a CheckDue that caused it. Acks below the group's start offset succeed. now
// counts from the leader's first share request in its term.
func (q *Queue) Acknowledge(member string, via int64, acks []Ack, now time.Duration, tally *Tally) error {
	var held []run[int8]
	for _, a := range acks {
		for at := a.First; at <= a.Last; {
			h, end := q.holds.at(at)
			end = min(end, a.Last+1)
			switch {
			case h.why == locked && h.member == member && (!h.relocked || h.via == via || via == AnySession):
				held = a.appendTypes(held, at, end)
			case end > q.group.start:
				return fmt.Errorf("offset %d: %w", max(at, q.group.start), ErrNotLocked)
			}
			at = end
		}
	}

	for _, r := range held {
		if r.v == CheckDue && q.mayBeEarly(r.first, r.end, now) {
			q.postpone(r.first, r.end, now)
			return fmt.Errorf("offset %d: %w", r.first, ErrNotDue)
		}
	}

	for _, r := range held {
		if r.v <= Renew {
			tally[r.v] += r.end - r.first
		}

		switch r.v {
		case CheckDue:
		case Withdraw:
			q.free(r.first, r.end)
		case BackOff:
			h, _ := q.holds.at(r.first)
			h.backoff = true
			q.setHold(r.first, r.end, h)
		case Renew:
			h, _ := q.holds.at(r.first)
			h.until = now + q.Settings.LockDuration
			h.portable = h.portable || via == AnySession
			if via != AnySession && !q.Settings.Ordered { // Relock needs the session that delivered the record.
				h.via = via
			}
			q.setHold(r.first, r.end, h)
		default:
			q.endLock(r.first, r.end, [...]Status{Gap: Done, Accept: Done, Release: Available, Reject: Rejected}[r.v])
		}
	}
	return nil
}

// LockedBy says whether a member has the locks on all offsets of the acks.
func (q *Queue) LockedBy(member string, acks []Ack) bool {
	for _, a := range acks {
		for at := a.First; at <= a.Last; {
			h, end := q.holds.at(at)
			if h.why != locked || h.member != member {
				return false
			}
			at = end
		}
	}
	return true
}

// appendTypes appends the types of the offsets in [first, end).
func (a *Ack) appendTypes(to []run[int8], first, end int64) []run[int8] {
	if len(a.Types) == 1 {
		return append(to, run[int8]{first, end, a.Types[0]})
	}
	for at := first + 1; at <= end; at++ {
		if t := a.Types[first-a.First]; at == end || a.Types[at-a.First] != t {
			to, first = append(to, run[int8]{first, at, t}), at
		}
	}
	return to
}
