package share

import (
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
)

// UnknownLocks describes the records that earlier leaders may have locked or delayed without this
// leader's knowledge.
type UnknownLocks struct {
	Below int64         // the records are below this offset
	Since time.Duration // the terms of those leaders had ended by this time
}

// HandoverTime is how long a new leader waits for its predecessor's Handover.
const HandoverTime = 500 * time.Millisecond

// failoverWait returns how long a new leader withholds the records that UnknownLocks describes.
func (s Settings) failoverWait() time.Duration {
	switch {
	case s.Ordered:
		return s.LockDuration
	case s.Delay > 0:
		return HandoverTime
	}
	return 0
}

// SetUnknownLocks withholds the records of earlier terms for as long as the group's settings
// require.
func (q *Queue) SetUnknownLocks(d UnknownLocks, now time.Duration) {
	q.unknownLocks = d
	q.endFailoverWait(now)
}

func (q *Queue) failoverWaitEnd() time.Duration {
	return q.unknownLocks.Since + q.Settings.failoverWait()
}

func (q *Queue) endFailoverWait(now time.Duration) {
	if q.unknownLocks.Below > 0 && now >= q.failoverWaitEnd() {
		q.unknownLocks = UnknownLocks{}
	}
}

// Handover transfers locks and redelivery delays from a leader whose term has ended to its
// successor. Its times are relative to the end of that term. It is encoded as signed varints, with
// durations in nanoseconds:
//
//	term, the two numbers of UnknownLocks, then for each group:
//	    id, the three numbers of its stamp, lock duration, delivery limit, most locks, delay, ordered
//	    number of holds, then for each: first offset, number of offsets, reason, relocked, via, member, until
//	    number of delays, then for each: first offset, number of offsets, until, count
type Handover struct {
	Term         uint64
	UnknownLocks UnknownLocks
	Groups       []GroupHandover
}

// GroupHandover has a group's delays and its portable locks, or all its locks if it is ordered.
type GroupHandover struct {
	Group string
	// Settings has the settings that are needed to expire locks and delays. They apply until a
	// member's request supplies the current ones.
	Settings Settings

	begun  Stamp
	holds  []run[hold]
	delays []delay
}

// Add adds the locks and delays of a queue that the next leader needs.
func (h *Handover) Add(q *Queue, now time.Duration) {
	g := GroupHandover{Group: q.id, Settings: q.Settings, begun: q.group.begun}
	for r := range q.holds.all() {
		if r.v.why == locked && (q.Settings.Ordered || r.v.portable) || r.v.why == settling && q.Settings.Delay > 0 {
			r.v.until -= now
			g.holds = append(g.holds, r)
		}
	}
	for _, d := range q.delays {
		d.until -= now
		g.delays = append(g.delays, d)
	}
	if len(g.holds)+len(g.delays) > 0 {
		h.Groups = append(h.Groups, g)
	}
}

// Inherit adopts the locks and delays of a handover that was received at the time arrived. It skips
// records that were finished or delivered meanwhile.
func (q *Queue) Inherit(g *GroupHandover, arrived time.Duration) {
	if g.begun != q.group.begun {
		return
	}
	for _, r := range g.holds {
		r.v.until = max(arrived+r.v.until, 1)
		for m, ok := q.available(r.first, r.end); ok; m, ok = q.available(m.End, r.end) {
			if r.v.why == locked {
				q.setHold(m.First, m.End, r.v)
			} else if m.Count > 0 { // Its release may have been committed just before the term ended.
				q.inheritDelay(m, arrived)
			}
		}
	}
	for _, d := range g.delays {
		for m, ok := q.available(d.first, d.end); ok; m, ok = q.available(m.End, d.end) {
			q.inheritDelay(m, arrived+d.until-g.Settings.delayAfter(d.count))
		}
	}
}

func (q *Queue) inheritDelay(m Mark, began time.Duration) {
	if began+q.Settings.delayAfter(m.Count) > 0 {
		q.blocked.set(m.First, m.End, true)
		q.delay(m, began, false) // Inherit has added any backoff to began.
	}
}

func appendNumbers(b []byte, numbers ...int64) []byte {
	for _, n := range numbers {
		b = kbin.AppendVarlong(b, n)
	}
	return b
}

// Encode returns the message.
func (h *Handover) Encode() []byte {
	b := appendNumbers(nil, int64(h.Term), h.UnknownLocks.Below, int64(h.UnknownLocks.Since))
	for _, g := range h.Groups {
		b = kbin.AppendVarintString(b, g.Group)
		b = appendNumbers(b, int64(g.begun.Log), int64(g.begun.Term), int64(g.begun.Sequence))
		b = appendNumbers(b, int64(g.Settings.LockDuration), int64(g.Settings.DeliveryLimit), g.Settings.MaxLocks, int64(g.Settings.Delay))
		b = kbin.AppendBool(b, g.Settings.Ordered)
		b = appendNumbers(b, int64(len(g.holds)))
		for _, r := range g.holds {
			b = appendNumbers(b, r.first, r.end-r.first, int64(r.v.why))
			b = kbin.AppendBool(b, r.v.relocked)
			b = appendNumbers(b, r.v.via)
			b = kbin.AppendVarintString(b, r.v.member)
			b = appendNumbers(b, int64(r.v.until))
		}
		b = appendNumbers(b, int64(len(g.delays)))
		for _, d := range g.delays {
			b = appendNumbers(b, d.first, d.end-d.first, int64(d.until), int64(d.count))
		}
	}
	return b
}

// DecodeHandover decodes the result of Handover.Encode. Its struct literals read their fields in
// declaration order, which must match the encoding that Handover describes.
func DecodeHandover(b []byte) (*Handover, error) {
	r := kbin.Reader{Src: b}
	duration := func() time.Duration { return time.Duration(r.Varlong()) }
	h := &Handover{Term: uint64(r.Varlong()), UnknownLocks: UnknownLocks{r.Varlong(), duration()}}
	for len(r.Src) > 0 && r.Ok() {
		g := GroupHandover{Group: r.VarintString()}
		g.begun = Stamp{uint64(r.Varlong()), uint64(r.Varlong()), uint64(r.Varlong())}
		g.Settings = Settings{LockDuration: duration(), DeliveryLimit: int16(r.Varlong()), MaxLocks: r.Varlong(), Delay: duration()}
		g.Settings.Ordered = r.Bool()
		for n := r.Varlong(); n > 0 && r.Ok(); n-- {
			first := r.Varlong()
			end := first + r.Varlong()
			held := hold{why: reason(r.Varlong()), relocked: r.Bool(), via: r.Varlong(), member: r.VarintString(), until: duration()}
			held.portable = held.why == locked && !g.Settings.Ordered
			held.keeps = held.why == locked // The message does not say, and one more attempt loses nothing.
			g.holds = append(g.holds, run[hold]{first, end, held})
		}
		for n := r.Varlong(); n > 0 && r.Ok(); n-- {
			first := r.Varlong()
			g.delays = append(g.delays, delay{first: first, end: first + r.Varlong(), until: duration(), count: int16(r.Varlong())})
		}
		h.Groups = append(h.Groups, g)
	}
	if !r.Ok() {
		return nil, errEncoding
	}
	return h, nil
}
