package faults

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// unheard is a fault that drops a leader's outgoing messages, so that the next leader overwrites the old leader's
// uncommitted entries. Other faults seldom cause this, because they leave the old leader so far behind that it gets a
// snapshot.
var unheard = &fault{name: "leader unheard", strike: muteLeader}

// PlanUnheard changes a plan so that leaders repeatedly lose all outgoing messages. The other faults
// begin after half of the time, because they keep elections from succeeding. tick is Raft's tick
// interval.
func PlanUnheard(r *rand.Rand, plan []Event, chaos, tick time.Duration) []Event {
	plan = slices.DeleteFunc(plan, func(e Event) bool { return !e.kind.always && e.at < chaos/2 })
	for at := engine.Between(r, 10*tick, 30*tick); at < chaos; at += engine.Between(r, 30*tick, 50*tick) {
		plan = append(plan, Event{at, unheard, r.Uint64()})
	}
	return plan
}

// muteLeader cuts all links from the leader of a partition, for about as long as an election takes.
// The node continues to append the batches of its clients, and it hears the next leader at once.
func muteLeader(w *Nemesis, r *rand.Rand) bool {
	leads := func(v *multiraft.Replica) bool {
		return v.IsLeader() && v.GroupID() != metadata.MetadataGroup && !metadata.IsInternal(v.Topic())
	}
	leaders := slices.DeleteFunc(slices.Clone(w.Nodes), func(n *engine.Node) bool {
		return !n.Up() || n.Process.Core == nil || !slices.ContainsFunc(n.Process.Core.RaftGroups().Replicas(), leads)
	})
	if len(leaders) == 0 {
		return false
	}
	n := engine.Pick(r, leaders...)
	cut := func(cut bool) {
		w.Network.Each(func(l *engine.Link) {
			if l.From == n {
				w.CutLink(l, cut)
			}
		})
	}
	cut(true)
	w.After(engine.Between(r, 15*w.Config.Tick, 22*w.Config.Tick), func() { cut(false) })
	return true
}
