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

func (r report) bytes() int { return 80 * (len(r.offsets) + len(r.ends)) }

// note keeps the offsets of a heartbeat, as far as there is memory for them.
func (g *Group) note(env *Env, hb *Heartbeat) {
	read := func(list []kmsg.TaskOffset, old map[task]int64) map[task]int64 {
		if list == nil {
			return old
		}
		offsets, full := map[task]int64{}, g.Bytes() >= env.MaxBytes
		for _, o := range list {
			if s := g.subs[o.SubtopologyID]; s != nil {
				if t := (task{s.SubtopologyID, o.Partition}); !full || g.current[hb.MemberID].assigned[t] != none {
					offsets[t] = o.Offset
				}
			}
		}
		return offsets
	}
	old := g.reports[hb.MemberID]
	r := report{read(hb.TaskOffsets, old.offsets), read(hb.TaskEndOffsets, old.ends), old.found, old.asked || hb.MemberEpoch == 0, old.early}
	maps.DeleteFunc(r.found, func(t task, _ int64) bool { return g.current[hb.MemberID].assigned[t] != warmup })
	g.reports[hb.MemberID] = r
	g.reportBytes += r.bytes() - old.bytes()
	if g.current[hb.MemberID].warming && g.warmedUp(hb.MemberID, env) {
		g.settled = false
	}
}

// mustAsk reports, once, that a member with warm-ups has sent its offsets to an earlier coordinator only. The Java
// client repeats unchanged offsets only after an error.
func (g *Group) mustAsk(id string) bool {
	r := g.reports[id]
	if r.asked || r.offsets != nil && r.ends != nil || !g.current[id].warming {
		return false
	}
	r.asked = true
	g.reports[id] = r
	return true
}

// known returns a task's offset, and whether it is known. The Java client sends math.MaxInt64 for an unknown offset.
func known(offsets map[task]int64, t task) (int64, bool) {
	n, ok := offsets[t]
	if !ok || n < 0 || n == math.MaxInt64 {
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
			if t := (task{ids.SubtopologyID, p}); g.reports[id].ends[t] == math.MaxInt64 && g.layout.has(t) {
				topics := slices.DeleteFunc(names(g.subs[t.sub].StateChangelogTopics), func(name string) bool { return p >= g.layout.counts[name] })
				list = append(list, Changelogs{t.sub, p, topics})
			}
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
	offset, hasOffset := known(g.reports[id].offsets, t)
	end, hasEnd := known(g.reports[id].ends, t)
	if !hasEnd {
		end, hasEnd = g.reports[id].found[t]
	}
	r := g.current[id].assigned[t]
	return r == active || r != none && hasOffset && hasEnd && end-offset <= env.AcceptableLag
}

// warmedUp reports whether a warm-up in a member's target has caught up.
func (g *Group) warmedUp(id string, env *Env) bool {
	return g.target[id].some(func(t task, r role) bool { return r == warmup && g.caughtUp(id, t, env) })
}
