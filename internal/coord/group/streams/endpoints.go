package streams

import (
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type (
	endpointPartitions = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpoint
	activePartitions   = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointActivePartition
	standbyPartitions  = kmsg.StreamsGroupHeartbeatResponsePartitionsByUserEndpointStandbyPartition
)

// endpoints says where interactive queries find the state of each input partition.
type endpoints struct {
	list  []endpointPartitions
	epoch int32 // a hash of list, so that it survives a coordinator change; 0 if list is empty
	bytes int
	// stale says that list must be rebuilt. That happens at most once per consumer.Change, and recent says that it has
	// already happened in this change.
	stale, recent bool
}

// endpointTopicBytes is about how much memory a topic takes in an endpoint's entry, besides its name and partitions.
const endpointTopicBytes = 64

// listEndpoints lists each endpoint once, with the tasks of all its members. If an endpoint had several entries, the
// Java client would keep only the last one.
func listEndpoints(g *Group) *endpoints {
	byAddress := map[string]*kmsg.Endpoint{}
	held := map[string]tasks{} // by address
	for id, m := range g.members {
		if m.endpoint == nil {
			continue
		}

		address := fmt.Sprint(m.endpoint.Host, ":", m.endpoint.Port)
		if byAddress[address] == nil {
			byAddress[address] = m.endpoint
			held[address] = tasks{}
		}
		for t, r := range g.current[id].assigned {
			if g.layout.has(t) && held[address][t] != active {
				held[address][t] = min(r, standby) // A warm-up is listed as a standby.
			}
		}
	}

	e := &endpoints{list: []endpointPartitions{}, recent: true}
	for _, address := range sortedKeys(byAddress) {
		entry := endpointPartitions{
			UserEndpoint:     *byAddress[address],
			ActivePartitions: g.inputsOf(held[address].list(active)),
		}
		standbys := g.inputsOf(held[address].list(standby))
		for _, p := range standbys {
			entry.StandbyPartitions = append(entry.StandbyPartitions, standbyPartitions(p))
		}
		for _, p := range slices.Concat(entry.ActivePartitions, standbys) {
			e.bytes += endpointTopicBytes + len(p.Topic) + 4*len(p.Partitions)
		}

		e.list = append(e.list, entry)
		e.epoch = 1 + int32(hashOf("%d%v", e.epoch, entry)%math.MaxInt32)
	}
	return e
}

// inputsOf returns the partitions that some tasks read.
func (g *Group) inputsOf(list []kmsg.TaskIDs) (all []activePartitions) {
	for _, ids := range list {
		for _, topic := range inputs(g.subs[ids.SubtopologyID]) {
			// A topic may have fewer partitions than its subtopology has tasks.
			if n, _ := slices.BinarySearch(ids.Partitions, g.layout.counts[topic]); n > 0 {
				all = append(all, activePartitions{Topic: topic, Partitions: ids.Partitions[:n]})
			}
		}
	}
	return all
}
