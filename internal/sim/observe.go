package sim

import (
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/raft/remote"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/sim/faults"
)

// This file passes the events in the cluster on to the checks and the faults.
var _ engine.Observer = (*world)(nil)

// Observe implements Observer.
func (w *world) Observe() {
	if w.lostMajority {
		return
	}
	w.Model.CheckReplicas()
	w.Throttles.Observe()
	w.Quotas.Observe()
	if w.shares != nil {
		w.shares.Observe()
	}
	if w.Storm != nil {
		w.Storm.Observe()
	}
}

// Elected implements Observer.
func (w *world) Elected(r *multiraft.Replica, term uint64, node int32) {
	w.Storm.Happened(faults.ElectionEvent)
	w.Model.Elected(r, term, node)
}

// Sent implements Observer.
func (w *world) Sent(from *engine.Process, env *transport.Envelope) { w.Throttles.Sent(from, env) }

// Arrived implements Observer.
func (w *world) Arrived(from, to *engine.Process, env *transport.Envelope) {
	if env.Kind == transport.KindReferences {
		w.Counts[appendsWithReferences]++
	}
	w.CheckVote(env)
	w.Throttles.Arrived(from, to, env)
}

// Operation implements Observer.
func (w *world) Operation(p *engine.Process, op vfs.Op, name string) bool {
	return w.Storm != nil && w.Storm.Operation(p, op, name)
}

// GroupLog implements Observer.
func (w *world) GroupLog(p *engine.Process, partition int32, l coord.Log) coord.Log {
	return w.GroupLogs.Watch(p, partition, l)
}

// Logged implements Observer. It counts events that only the nodes' logs tell.
func (w *world) Logged(p *engine.Process, line *engine.LogLine) {
	switch line.Message {
	case partition.MayHaveLost:
		if offset, _ := line.Attr("offset"); w.mayBeLostFrom < 0 || offset.Int64() < w.mayBeLostFrom {
			w.mayBeLostFrom = offset.Int64()
		}
	case remote.CannotExpand:
		w.Fail("node %d has expanded an append wrongly: %s", p.Node.ID, line)
	case "groups loaded":
		index, _ := line.Attr("partition")
		groups, _ := line.Attr("groups")
		w.GroupLogs.Loaded(p, int32(index.Int64()), groups.Int64())
	case "a request was refused":
		if who, _ := line.Attr("principal"); who.String() == string(auth.Anonymous) {
			w.Fail("node %d refuses something to a client that may do everything: %s", p.Node.ID, line)
		}
	case "reassigning partitions automatically":
		goal, _ := line.Attr("goal")
		w.Counts["partitions moved to "+goal.String()]++
	case "transferring leadership to the preferred leaders":
		w.Counts["leaderships given back"]++
	case "transactional ids loaded":
		if ids, _ := line.Attr("ids"); ids.Int64() > 0 {
			w.Counts["coordinators of transactions loaded"]++
		}
	case "a transaction has timed out and is aborted":
		w.Counts["transactions timed out"]++
	case "a member's session has ended":
		w.Counts["members expired"]++
		w.ExpiredAt = w.Clock.Now()
	case "members that did not sync are removed":
		w.Counts["members that did not sync"]++
	case "compacted":
		w.Counts["passes of the cleaner"]++
		if removed, _ := line.Attr("removed"); removed.Int64() > 0 {
			w.Counts["logs compacted"]++
		}
	case "records are corrupt on this node: refetching them from another replica instead of serving them":
		w.Counts["damage found"]++
		w.snapshotNoted(p)
	case "catching up by delta":
		w.Counts["delta begun"]++
		w.snapshotNoted(p)
	case "catching up by full copy":
		w.Counts["full copy begun"]++
		w.snapshotNoted(p)
	case "snapshot installed":
		w.Counts["snapshot installed"]++
		w.snapshotNoted(p)
	case "snapshot staged":
		if whole, ok := line.Attr("whole"); ok && whole.String() == "true" {
			w.Counts["full copy staged"]++
		} else {
			w.Counts["staged by delta"]++
		}
		w.snapshotNoted(p)
	}
}

// snapshotNoted is called when a process logs a step of a snapshot transfer or repair. It may schedule a power cut,
// because a crash interrupts the most steps there.
func (w *world) snapshotNoted(p *engine.Process) {
	w.Storm.Happened(faults.SnapshotEvent)
	p.AtSnapshot()
}
