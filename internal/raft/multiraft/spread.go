package multiraft

import "slices"

// replicaClass has the properties by which replicas are spread over the shards. The partitions of a topic tend to be
// equally busy. Those with the same preferred leader are led here together, which doubles their work, and they fail over
// together.
type replicaClass struct {
	topic     string
	preferred int32 // the node of the preferred leader
}

// spread chooses the shard of each new replica. A replica keeps its shard until it is unregistered, and the next ones fill
// the gaps. It is not safe for concurrent use.
type spread struct {
	shards int
	counts map[spreadCounter]int // has no zeros
}

// spreadCounter names a set of replicas on one shard.
type spreadCounter struct {
	shard       int
	class       replicaClass // a field is zero if the set is not limited by it
	byTopic     bool
	byPreferred bool
}

func newSpread(shards int) spread { return spread{shards: shards, counts: map[spreadCounter]int{}} }

// counters returns the sets that a replica belongs to, beginning with the one that matters most to keep even.
func (c replicaClass) counters(shard int) [4]spreadCounter {
	return [...]spreadCounter{
		{shard: shard, class: c, byTopic: true, byPreferred: true},
		{shard: shard, class: replicaClass{topic: c.topic}, byTopic: true},
		{shard: shard, class: replicaClass{preferred: c.preferred}, byPreferred: true},
		{shard: shard},
	}
}

// choose returns the shard that has the fewest replicas of a class.
func (s *spread) choose(c replicaClass) (shard int) {
	least := s.load(c, 0)
	for i := 1; i < s.shards; i++ {
		load := s.load(c, i)
		if slices.Compare(load[:], least[:]) < 0 {
			shard = i
			least = load
		}
	}
	return shard
}

// add counts a replica on a shard.
func (s *spread) add(c replicaClass, shard int) {
	for _, counter := range c.counters(shard) {
		s.counts[counter]++
	}
}

func (s *spread) load(c replicaClass, shard int) (load [4]int) {
	for i, counter := range c.counters(shard) {
		load[i] = s.counts[counter]
	}
	return load
}

// remove undoes add.
func (s *spread) remove(c replicaClass, shard int) {
	for _, counter := range c.counters(shard) {
		s.counts[counter]--
		if s.counts[counter] == 0 {
			delete(s.counts, counter)
		}
	}
}
