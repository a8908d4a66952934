package recovery

import (
	"cmp"
	"context"
	"fmt"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// survey is what the replicas of one partition have reported about their logs.
type survey struct {
	ref metadata.PartitionRef

	// usable has the ids of the replicas that have reported a log, and survivors has their reports.
	usable    []uint64
	survivors []survivor
	// best is the reply with the best log, and node is where that is. If no usable replica has entries
	// or records, best.Replica is 0, and node is the one that has made the survey.
	best reply
	node int32
	// term is the highest term that is known.
	term uint64
	// leads says that a usable replica is the leader. copying says that a usable replica is catching up.
	leads, copying bool

	// lost has the nodes of the unusable replicas. unreached is the subset of these nodes that can't be reached.
	lost, unreached []int32
	// lostErr says what is wrong with the first unusable replica.
	lostErr error
	// slowErr names a replica whose node is reachable but has not responded.
	slowErr error
	// closedErr names a replica that is not open, but may be intact.
	closedErr error

	// list is the newest list in the bucket, if no survivor continues it.
	list *savedList
	// bucketErr says why the newest list can't be read or used.
	bucketErr error
}

// survivor is the report of a usable replica.
type survivor struct {
	reply
	node int32
}

// observation is what a node knows about a partition after it has called the replicas.
type observation struct {
	self    int32
	epoch   int32 // the last leader epoch that this node has heard of, or -1
	replies map[replicaLocation]reply
	live    func(node int32) bool
}

// survey asks all replicas of some partitions for their logs.
func (r *round) survey(ctx context.Context, refs []metadata.PartitionRef) []survey {
	var locations []replicaLocation
	for _, ref := range refs {
		for _, x := range ref.Partition.All() {
			locations = append(locations, replicaLocation{ref.Partition.Group, x.Node})
		}
	}
	replies := r.callAll(ctx, request{Task: taskSurvey, Index: r.img.Index}, locations)
	surveys := make([]survey, len(refs))
	for i, ref := range refs {
		_, epoch := r.cfg.View.Leader(ref.Partition.Group)
		surveys[i] = summarize(ref, observation{self: r.cfg.Node, epoch: epoch, replies: replies, live: r.cfg.View.Live})
	}
	return surveys
}

// summarize decides which replicas of a partition are usable, and which of them has the best log.
func summarize(ref metadata.PartitionRef, o observation) survey {
	p := ref.Partition
	s := survey{ref: ref, node: o.self, term: max(p.Recovery.Term, uint64(max(o.epoch, 0)))}
	for _, x := range p.All() {
		got := o.replies[replicaLocation{p.Group, x.Node}]
		if got.Error == "" && got.Replica == x.ID && !p.Lost(x.ID) {
			s.addUsable(x, got)
		} else {
			s.addLost(x, got, o.live(x.Node))
		}
	}
	return s
}

func (s *survey) addUsable(x metadata.Replica, got reply) {
	s.usable = append(s.usable, x.ID)
	s.survivors = append(s.survivors, survivor{got, x.Node})
	s.term = max(s.term, got.Position.Term, got.Reach.Term)
	s.leads = s.leads || got.Leads
	s.copying = s.copying || got.Position.Copying
	if hasBetterLog(got, s.best) {
		s.best = got
		s.node = x.Node
	}
}

// hasBetterLog compares the records of two replicas first, and then their Raft logs. The records come
// first because a replica that was catching up has records beyond its Raft log.
func hasBetterLog(a, b reply) bool {
	return cmp.Or(a.Reach.Compare(b.Reach), a.Position.Compare(b.Position)) > 0
}

func (s *survey) addLost(x metadata.Replica, got reply, live bool) {
	err := fmt.Errorf("%s on node %d: %s", nameOf(s.ref), x.Node, cmp.Or(got.Error, "the replica is gone"))
	s.lost = append(s.lost, x.Node)
	s.lostErr = cmp.Or(s.lostErr, err)
	switch {
	case got.unanswered && live:
		s.slowErr = err
	case got.unanswered:
		s.unreached = append(s.unreached, x.Node)
	case got.Closed && !s.ref.Partition.Lost(x.ID):
		s.closedErr = err
	}
}
