package recovery

import (
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// testGroup is the Raft group of t-0, the partition of these tests. It has the replicas 11, 12 and 13 on the
// nodes 1, 2 and 3. Node 9 makes the survey, and reaches all nodes but those that are down.
const testGroup = 7

type scene struct {
	ref metadata.PartitionRef
	observation
	down map[int32]bool
}

type change = func(*scene)

func refOf(topic string, raftGroup uint64, recovery metadata.Recovery) metadata.PartitionRef {
	p := &metadata.Partition{Group: raftGroup, Recovery: recovery, Replicas: []metadata.Replica{
		{ID: 11, Node: 1}, {ID: 12, Node: 2}, {ID: 13, Node: 3},
	}}
	return metadata.PartitionRef{Topic: &metadata.Topic{Name: topic, Partitions: []*metadata.Partition{p}}, Partition: p}
}

// surveyed returns the survey of a partition whose replicas are empty, apart from the changes.
func surveyed(changes ...change) survey {
	s := &scene{ref: refOf("t", testGroup, metadata.Recovery{}), down: map[int32]bool{}}
	s.observation = observation{self: 9, epoch: -1, replies: map[replicaLocation]reply{}}
	s.live = func(node int32) bool { return !s.down[node] }
	for _, x := range s.ref.Partition.Replicas {
		s.replies[replicaLocation{testGroup, x.Node}] = reply{Replica: x.ID}
	}
	for _, c := range changes {
		c(s)
	}
	return summarize(s.ref, s.observation)
}

func replyOf(node int32, edit func(*reply)) change {
	return func(s *scene) {
		got := s.replies[replicaLocation{testGroup, node}]
		edit(&got)
		s.replies[replicaLocation{testGroup, node}] = got
	}
}

// holds gives a node's replica a last term, a last index and an end of its records.
func holds(node int32, term, index uint64, end int64) change {
	return replyOf(node, func(r *reply) {
		r.Position = multiraft.Position{Term: term, LastTerm: term, LastIndex: index}
		r.Reach = partition.Reach{Term: term, End: end}
		r.End = end
	})
}

func fails(node int32, with reply) change { return replyOf(node, func(r *reply) { *r = with }) }
func slow(node int32) change              { return fails(node, reply{Error: "timeout", unanswered: true}) }
func closed(node int32) change            { return fails(node, reply{Error: "closed", Closed: true}) }
func fenced(node int32) change            { return fails(node, reply{Error: "fenced"}) }
func leads(node int32) change             { return replyOf(node, func(r *reply) { r.Leads = true }) }
func copying(node int32) change           { return replyOf(node, func(r *reply) { r.Position.Copying = true }) }

func down(node int32) change {
	return func(s *scene) {
		slow(node)(s)
		s.down[node] = true
	}
}

func givenUp(replica uint64) change {
	return func(s *scene) { s.ref.Partition.Change = &metadata.Change{Lost: []uint64{replica}} }
}

func choosing(s *scene) {
	s.ref.Partition.Recovery = metadata.Recovery{Number: 1, Stage: metadata.Choosing}
}

func TestTheBestSurvivingLogWins(t *testing.T) {
	replaced := replyOf(2, func(r *reply) { r.Replica = 22 })
	for _, c := range []struct {
		name    string
		changes []change
		replica uint64
		node    int32
	}{
		{"more records", []change{holds(1, 5, 10, 100), holds(2, 5, 11, 110)}, 12, 2},
		{"a later term beats more records", []change{holds(1, 5, 20, 200), holds(3, 6, 10, 100)}, 13, 3},
		{"records beat entries", []change{holds(1, 5, 20, 100), holds(2, 5, 10, 200)}, 12, 2},
		{"more entries with the same records", []change{holds(1, 5, 10, 100), holds(2, 5, 11, 100)}, 12, 2},
		{"the first among equals", []change{holds(2, 5, 10, 100), holds(3, 5, 10, 100)}, 12, 2},
		{"not a replica that was given up", []change{holds(1, 5, 10, 100), holds(2, 6, 20, 200), givenUp(12)}, 11, 1},
		{"not another replica on the node", []change{holds(1, 5, 10, 100), holds(2, 6, 20, 200), replaced}, 11, 1},
		{"none if all are empty", nil, 0, 9},
	} {
		if s := surveyed(c.changes...); s.best.Replica != c.replica || s.node != c.node {
			t.Errorf("%s: replica %d on node %d, want %d on %d", c.name, s.best.Replica, s.node, c.replica, c.node)
		}
	}
}

func TestASurveyKnowsTheHighestTerm(t *testing.T) {
	for name, c := range map[string]change{
		"of a vote":            replyOf(2, func(r *reply) { r.Position.Term = 8 }),
		"of a fetched batch":   replyOf(2, func(r *reply) { r.Reach.Term = 8 }),
		"of a lost leader":     func(s *scene) { s.epoch = 8 },
		"of a former recovery": func(s *scene) { s.ref.Partition.Recovery.Term = 8 },
	} {
		if s := surveyed(holds(1, 5, 10, 100), c); s.term != 8 {
			t.Errorf("%s: term %d, want 8", name, s.term)
		}
	}
}

// checkError fails unless an error has some words, or is nil if none are given.
func checkError(t *testing.T, name string, err error, words string) {
	t.Helper()
	if (err == nil) != (words == "") || err != nil && !strings.Contains(err.Error(), words) {
		t.Errorf("%s: the error is %v, want %q", name, err, words)
	}
}
