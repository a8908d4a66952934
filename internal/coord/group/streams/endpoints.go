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

// listEndpoints lists each endpoint once, with the tasks of all its members. If an endpoint had several entries, the
// Java client would keep only the last one.
func listEndpoints(g *Group) *endpoints {
	at, held := map[string]*kmsg.Endpoint{}, map[string]tasks{}
	for id, m := range g.members {
		if m.endpoint == nil {
			continue
		}
		name := fmt.Sprint(m.endpoint.Host, ":", m.endpoint.Port)
		if at[name] == nil {
			at[name], held[name] = m.endpoint, tasks{}
		}
		for t, r := range g.current[id].assigned {
			if g.layout.has(t) && held[name][t] != active {
				held[name][t] = min(r, standby)
			}
		}
	}
	e := &endpoints{list: []endpointPartitions{}, recent: true}
	for _, name := range sortedKeys(at) {
		entry := endpointPartitions{UserEndpoint: *at[name], ActivePartitions: g.inputsOf(held[name].list(active))}
		copies := g.inputsOf(held[name].list(standby))
		for _, p := range slices.Concat(entry.ActivePartitions, copies) {
			e.bytes += 64 + len(p.Topic) + 4*len(p.Partitions)
		}
		for _, p := range copies {
			entry.StandbyPartitions = append(entry.StandbyPartitions, standbyPartitions(p))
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
			if n, _ := slices.BinarySearch(ids.Partitions, g.layout.counts[topic]); n > 0 {
				all = append(all, activePartitions{Topic: topic, Partitions: ids.Partitions[:n]})
			}
		}
	}
	return all
}
