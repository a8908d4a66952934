package multiraft

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// spreadReplicas is a spread that remembers its replicas.
type spreadReplicas struct {
	spread
	placed []placedReplica
}

type placedReplica struct {
	replicaClass
	shard int
}

// create adds the partitions of a topic. preferred returns the node of each one's preferred leader.
func (s *spreadReplicas) create(topic string, partitions int, preferred func(partition int) int32) {
	for p := range partitions {
		class := replicaClass{topic: topic, preferred: preferred(p)}
		shard := s.choose(class)
		s.add(class, shard)
		s.placed = append(s.placed, placedReplica{class, shard})
	}
}

func (s *spreadReplicas) delete(deleted func(placedReplica) bool) {
	s.placed = slices.DeleteFunc(s.placed, func(r placedReplica) bool {
		if !deleted(r) {
			return false
		}
		s.remove(r.replicaClass, r.shard)
		return true
	})
}

// gap returns how many more of the chosen replicas the fullest shard has than the emptiest.
func (s *spreadReplicas) gap(chosen func(replicaClass) bool) int {
	counts := make([]int, s.shards)
	for _, r := range s.placed {
		if chosen(r.replicaClass) {
			counts[r.shard]++
		}
	}
	return slices.Max(counts) - slices.Min(counts)
}

func TestReplicasAndLeadersSpreadOverTheShards(t *testing.T) {
	inTurn := func(nodes int) func(int) int32 { return func(p int) int32 { return int32(p % nodes) } }
	smallTopics := func(s *spreadReplicas, first, topics int) {
		for i := first; i < first+topics; i++ {
			s.create(fmt.Sprint("small", i), 1, func(int) int32 { return int32(i % 4) })
		}
	}

	for name, history := range map[string]func(*spreadReplicas){
		"one topic":               func(s *spreadReplicas) { s.create("t", 100, inTurn(3)) },
		"as many nodes as shards": func(s *spreadReplicas) { s.create("t", 300, inTurn(s.shards)) },
		"leaders in blocks":       func(s *spreadReplicas) { s.create("t", 96, func(p int) int32 { return int32(p / 32) }) },
		"leaders at random": func(s *spreadReplicas) {
			rng := rand.New(rand.NewPCG(1, 2))
			s.create("t", 100, func(int) int32 { return rng.Int32N(5) })
		},
		"topics of one partition": func(s *spreadReplicas) { smallTopics(s, 0, 200) },
		"two topics that open in turns": func(s *spreadReplicas) {
			for p := range 64 {
				s.create("t", 1, func(int) int32 { return int32(p % 2) })
				s.create("u", 1, func(int) int32 { return int32(p % 2) })
			}
		},
		"a topic that grows among others": func(s *spreadReplicas) {
			for i := range 20 {
				s.create("t", 3, inTurn(3))
				smallTopics(s, 13*i, 13)
			}
		},
		"new topics fill the gaps of deleted ones": func(s *spreadReplicas) {
			smallTopics(s, 0, 128)
			s.delete(func(r placedReplica) bool { return r.shard%2 == 0 })
			smallTopics(s, 128, 128)
		},
	} {
		for _, shards := range []int{1, 2, 3, 4, 16, 32} {
			s := &spreadReplicas{spread: newSpread(shards)}
			history(s)

			for _, set := range []struct {
				name   string
				chosen func(replicaClass) bool
				most   int
			}{
				{"a topic's leaders", func(c replicaClass) bool { return c == replicaClass{"t", 1} }, 1},
				{"a topic's replicas", func(c replicaClass) bool { return c.topic == "t" }, 2},
				{"all leaders", func(c replicaClass) bool { return c.preferred == 1 }, 2},
				{"all replicas", func(replicaClass) bool { return true }, 3},
			} {
				if gap := s.gap(set.chosen); gap > set.most {
					t.Errorf("%s, %d shards: the numbers of %s differ by %d", name, shards, set.name, gap)
				}
			}

			s.delete(func(placedReplica) bool { return true })
			if len(s.counts) > 0 {
				t.Errorf("%s, %d shards: %d counters outlive their replicas", name, shards, len(s.counts))
			}
		}
	}
}
