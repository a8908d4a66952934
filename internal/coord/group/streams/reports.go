package streams

import (
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// report holds the changelog offsets that a member has reported. Each value is the sum over a task's
// changelogs. A map is nil until this coordinator has received it.
type report struct {
	offsets, ends map[task]int64
	found         map[task]int64 // the end offsets that the coordinator has looked up for warm-ups
	asked         bool           // the member has joined at this coordinator, or was asked to resend both maps
	early         bool           // the member reported none of the tasks to revoke, but before it knew of the revocation
}

// unknownOffset is what the Java client sends for an offset that it does not know.
const unknownOffset = math.MaxInt64

// offsetBytes is about how much memory a reported offset takes.
const offsetBytes = 80

func (r report) bytes() int { return offsetBytes * (len(r.offsets) + len(r.ends)) }

// storeOffsets keeps the offsets of a heartbeat, as far as there is memory for them.
func (g *Group) storeOffsets(env *Env, hb *Heartbeat) {
	id := hb.MemberID
	old := g.reports[id]

	r := old
	if hb.TaskOffsets != nil {
		r.offsets = g.readOffsets(env, id, hb.TaskOffsets)
	}
	if hb.TaskEndOffsets != nil {
		r.ends = g.readOffsets(env, id, hb.TaskEndOffsets)
	}
	r.asked = old.asked || hb.MemberEpoch == 0
	maps.DeleteFunc(r.found, func(t task, _ int64) bool { return g.current[id].assigned[t] != warmup })

	g.reports[id] = r
	g.reportBytes += r.bytes() - old.bytes()
	if g.current[id].warming && g.warmedUp(id, env) {
		g.settled = false
	}
}

// readOffsets returns a member's offsets by task, without those of unknown subtopologies. If the group has reached
// Env.MaxBytes, it keeps only the offsets of the member's assigned tasks.
func (g *Group) readOffsets(env *Env, id string, list []kmsg.TaskOffset) map[task]int64 {
	offsets := map[task]int64{}
	full := g.Bytes() >= env.MaxBytes
	for _, o := range list {
		s := g.subs[o.SubtopologyID]
		if s == nil {
			continue
		}

		t := task{s.SubtopologyID, o.Partition}
		if !full || g.current[id].assigned[t] != none {
			offsets[t] = o.Offset
		}
	}
	return offsets
}

// mustResendOffsets reports whether a member with warm-ups has sent its offsets only to an earlier coordinator. It
// returns true only once for a member. The Java client repeats unchanged offsets only after an error.
func (g *Group) mustResendOffsets(id string) bool {
	r := g.reports[id]
	received := r.offsets != nil && r.ends != nil
	if r.asked || received || !g.current[id].warming {
		return false
	}

	r.asked = true
	g.reports[id] = r
	return true
}

// knownOffset returns a task's offset, and whether it is known.
func knownOffset(offsets map[task]int64, t task) (int64, bool) {
	n, ok := offsets[t]
	if !ok || n < 0 || n == unknownOffset {
		return 0, false
	}
	return n, true
}

// Changelogs names the changelogs of a task.
type Changelogs struct {
	Subtopology string
	Partition   int32
	Topics      []string
}

// unmeasured returns the warm-ups whose changelog end offsets the member does not know. The Java client learns an end
// offset only when it receives records, so one idle state store would keep its task from ever moving.
func (g *Group) unmeasured(id string) (list []Changelogs) {
	for _, ids := range g.current[id].assigned.list(warmup) {
		for _, p := range ids.Partitions {
			t := task{ids.SubtopologyID, p}
			if g.reports[id].ends[t] != unknownOffset || !g.layout.has(t) {
				continue
			}

			lacksPartition := func(topic string) bool { return p >= g.layout.counts[topic] }
			topics := slices.DeleteFunc(names(g.subs[t.sub].StateChangelogTopics), lacksPartition)
			list = append(list, Changelogs{t.sub, p, topics})
		}
	}
	return list
}

// Measured stores the end offsets that the caller has looked up for Answer.Measure. They take effect with the member's
// next heartbeat.
func (g *Group) Measured(id string, ends []kmsg.TaskOffset) {
	if r, ok := g.reports[id]; ok {
		r.found = map[task]int64{}
		for _, e := range ends {
			r.found[task{e.SubtopologyID, e.Partition}] = e.Offset
		}
		g.reports[id] = r
	}
}

// caughtUp reports whether a member could run a task without restoring much.
func (g *Group) caughtUp(id string, t task, env *Env) bool {
	offset, hasOffset := knownOffset(g.reports[id].offsets, t)
	end, hasEnd := knownOffset(g.reports[id].ends, t)
	if !hasEnd {
		end, hasEnd = g.reports[id].found[t]
	}
	withinLag := hasOffset && hasEnd && end-offset <= env.AcceptableLag

	r := g.current[id].assigned[t]
	return r == active || (r != none && withinLag)
}

// warmedUp reports whether a warm-up in a member's target has caught up.
func (g *Group) warmedUp(id string, env *Env) bool {
	return g.target[id].some(func(t task, r role) bool { return r == warmup && g.caughtUp(id, t, env) })
}
