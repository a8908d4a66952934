package controller

import (
	"math"
	"slices"
	"strconv"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/config"
)

// This file has the rules of the throttle for all reassignments. Unlike Kafka's throttle, it lists no replicas, so it
// also limits the reassignments that start later.
//
// Its rate is config.ReassignmentRate. A drain that starts takes that rate over as its node's config.DrainRate, which
// counts only while the node is draining and holds replicas. So nobody has to remove a drain's throttle.

// noThrottle is the rate that limits nothing.
const noThrottle = math.MaxInt64

// ReassignmentRate returns the bytes per second that each node may send, and receive, for reassignments. It is
// math.MaxInt64 without a throttle. configs are the broker configs of any node.
func ReassignmentRate(img *metadata.Image, configs config.Layers) int64 {
	var rates []int64
	for node, set := range img.BrokerConfigs {
		rate, err := strconv.ParseInt(set[config.DrainRate], 10, 64)
		if err == nil && Drains(set) && holdsReplicas(img, node) {
			rates = append(rates, rate)
		}
	}

	if len(rates) == 0 {
		return configs.BrokerNumber(config.ReassignmentRate)
	}
	return slices.Min(rates)
}

func holdsReplicas(img *metadata.Image, node int32) bool {
	onNode := func(r metadata.Replica) bool { return r.Node == node }
	for _, ref := range img.Groups.All() {
		if slices.ContainsFunc(ref.Partition.All(), onNode) {
			return true
		}
	}
	return false
}

// Throttles reports whether ReassignmentRate applies to a partition's replica on a node. It applies to the new replicas
// of a reassignment, unless that reassignment is a repair.
func Throttles(p *metadata.Partition, node int32, live func(node int32) bool) bool {
	adding, removing := p.Moves()
	if !slices.Contains(adding, node) {
		return false
	}

	isLost := func(r metadata.Replica) bool { return p.Lost(r.ID) }
	hasFailed := func(id int32) bool { return !live(id) }
	followsRecovery := p.Wanted > 0
	repairs := followsRecovery || slices.ContainsFunc(p.Replicas, isLost) || slices.ContainsFunc(removing, hasFailed)
	return !repairs
}

// passThrottleToDrain adds the throttle in force to u, which starts a drain, unless u sets a rate of its own. It adds
// the removal of the cluster's rate to forAll.
func (r *round) passThrottleToDrain(u, forAll *controllerpb.ConfigUpdate, ch *controllerpb.AskAlterConfigs_Change) {
	rate := ReassignmentRate(r.builder.Build(), r.configLayers())
	namesRate := func(op *controllerpb.AskAlterConfigs_Op) bool { return op.Name == config.DrainRate }
	if rate != noThrottle && !slices.ContainsFunc(ch.Ops, namesRate) {
		u.Set = append(u.Set, &controllerpb.Config{Name: config.DrainRate, Value: strconv.FormatInt(rate, 10)})
	}

	_, isSet := r.builder.BrokerConfigs(allBrokers)[config.ReassignmentRate]
	if isSet && !slices.Contains(forAll.Remove, config.ReassignmentRate) {
		forAll.Remove = append(forAll.Remove, config.ReassignmentRate)
	}
}

// endThrottleWithDrain adds the removal of a drain's rate to u, if u ends that drain.
func (r *round) endThrottleWithDrain(u *controllerpb.ConfigUpdate) {
	have := r.builder.BrokerConfigs(u.Node)
	next := updatedConfigs(have, u)
	if Drains(have) && !Drains(next) && next[config.DrainRate] != "" {
		u.Remove = append(u.Remove, config.DrainRate)
	}
}

// throttledMoves counts the reassignments that the throttle limits. They can take days, so rebuilds do not wait for them.
func (c *Controller) throttledMoves(img *metadata.Image, state *placement.State) (count int) {
	if ReassignmentRate(img, c.configLayers(img)) == noThrottle {
		return 0
	}

	live := func(node int32) bool { return slices.Contains(c.balancing.live, node) }
	for i := range state.Partitions {
		part := &state.Partitions[i]
		if !part.Changing || state.Waits(part) {
			continue
		}
		p := img.Topics.At(part.Topic).Partitions[part.Index]
		adding, _ := p.Moves()
		if slices.ContainsFunc(adding, func(node int32) bool { return Throttles(p, node, live) }) {
			count++
		}
	}
	return count
}

// rebuilds reports whether a move replaces a replica on an absent node.
func rebuilds(img *metadata.Image, m placement.Move, absent []int32) bool {
	leaves := func(node int32) bool { return slices.Contains(absent, node) && !slices.Contains(m.Nodes, node) }
	return slices.ContainsFunc(img.Topics.At(m.Topic).Partitions[m.Index].Nodes(), leaves)
}
