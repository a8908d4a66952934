package diagnose

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/placement"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// previewed is how many moves a preview has at most.
const previewed = 1000

// Plan returns the next moves, the bytes that they copy, and the partitions that can't be moved.
func (o *Overview) Plan() (rows []PlannedMove, bytes int64, stuck []string) {
	state := o.PlanningState()
	plan := placement.Make(state, previewed)
	rows, bytes = describeMoves(state, plan.Moves)
	return rows, bytes, append(plan.Stuck, plan.Deferred...)
}

func describeMoves(state placement.State, moves []placement.Move) (rows []PlannedMove, bytes int64) {
	rows = []PlannedMove{}
	for _, m := range moves {
		i := slices.IndexFunc(state.Partitions, func(p placement.Partition) bool { return p.Topic == m.Topic && p.Index == m.Index })
		row := PlannedMove{m.Topic, m.Index, state.Partitions[i].Nodes, m.Nodes, 0, m.Why}
		if m.Copies {
			row.Bytes = state.Partitions[i].Bytes
		}
		bytes += row.Bytes
		rows = append(rows, row)
	}
	return rows, bytes
}

// Forecast is what the balancer does after the moves that Plan returns.
type Forecast struct {
	// Postponed are the moves that follow if the cluster stays as it is.
	Postponed []PlannedMove
	// Notes say in words how much is copied, what is postponed, and why.
	Notes []string
}

// Forecast completes a result of Plan that copies plannedBytes. size formats a number of bytes.
func (o *Overview) Forecast(plannedBytes int64, size func(int64) string) (out Forecast) {
	state := o.PlanningState()
	f := placement.Foresee(state, previewed)
	var listedBytes int64
	out.Postponed, listedBytes = describeMoves(state, f.Postponed)
	note := func(format string, args ...any) { out.Notes = append(out.Notes, fmt.Sprintf(format, args...)) }

	if f.Bytes > plannedBytes {
		note("further replicas of the same partitions move afterwards, which copies %s in all", size(f.Bytes))
	}
	if f.Crowded > 0 {
		note("partitions with several replicas in one rack, until a healthy node in another rack has room: %d", f.Crowded)
	}
	if pause := o.placement.ManualPauseMillis; pause > 0 {
		note("after a manual reassignment, replicas move only off draining or offline nodes for another %s", wholeSeconds(pause))
	}

	switch {
	case len(f.Postponed) > 0:
		note("copying %s is postponed until %s%s", size(f.PostponedBytes), f.Until, remainingWait(f.Wait))
		if f.PostponedBytes > listedBytes {
			note("that includes further replicas of the same partitions, which move afterwards")
		}
	case f.Until != "":
		note("balancing is postponed until %s", f.Until)
	}
	return out
}

// remainingWait returns a clause with the least time that a wait still takes, or "" if that is not known.
func remainingWait(wait time.Duration) string {
	switch {
	case wait >= time.Minute:
		return ", for at least another " + strings.TrimSuffix(wait.Truncate(time.Minute).String(), "0s")
	case wait > time.Second: // One second stands for a wait that only a measurement can end.
		return ", for at least another " + wholeSeconds(wait.Milliseconds()).String()
	}
	return ""
}

// addPlacement stores the balancer's inputs, if the response is from the metadata leader.
func (o *Overview) addPlacement(resp *kmsg.DescribeLogDirsResponse) {
	if inputs, err := adminapi.Get[adminapi.Placement](&resp.UnknownTags, adminapi.PlacementTag); err == nil {
		o.placement = inputs
	}
}

// completeState adds what only the metadata leader knows.
func (o *Overview) completeState(s *placement.State) {
	s.RackWait = config.Milliseconds(o.placement.RackWaitMillis)
	s.DiskWait = config.Milliseconds(o.placement.DiskWaitMillis)
	for i := range s.Nodes {
		n := &s.Nodes[i]
		known := o.placement.Nodes[n.ID]
		n.ReplicaCapacity = known.ReplicaCapacity
		n.MostReplicas = known.MostReplicas
		n.DiskReserve = known.DiskReserve
		n.Degraded = known.Degraded
		n.Wait = config.Milliseconds(known.WaitMillis)
		n.CountIsDue = known.CountIsDue
	}

	for i := range s.Partitions {
		p := &s.Partitions[i]
		known := o.placement.Topics[p.Topic]
		p.Pinned = known.Pinned
		p.Assigned = known.Assigned
		p.Internal = known.Internal
		p.Shrinks = p.Shrinks || known.Shrinks // Only the metadata leader reports it.
		p.LeaderRacks = known.LeaderRacks
	}
}

// absent reports whether a node has been offline for so long that the balancer rebuilds its replicas.
func (o *Overview) absent(n *Node) bool { return !n.Up && o.placement.Nodes[n.ID].Absent }

// PlanningState is BalanceState in which the absent nodes are leaving too, and not only the drained ones.
func (o *Overview) PlanningState() placement.State {
	s := o.BalanceState()
	for i, n := range o.nodes {
		if o.absent(n) {
			s.Nodes[i].Leaving = true
			s.Nodes[i].Absent = true
		}
	}
	return s
}

// checkRebuilds reports the replicas of offline racks for which the other racks have no space.
func (o *Overview) checkRebuilds(j *checker) {
	if !slices.ContainsFunc(o.nodes, o.absent) {
		return
	}

	deferred := placement.Remainder(o.PlanningState()).Deferred
	if len(deferred) == 0 {
		return
	}

	count := fmt.Sprintf("%d partitions stay", len(deferred))
	if len(deferred) == 1 {
		count = "1 partition stays"
	}
	j.note(suggestion{advice: placement.DeferredAdvice, step: ShowNodes},
		"%s under-replicated while a rack is offline: %s", count, deferred[0])
}

// PlannedMove is a move that would be made.
type PlannedMove struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	From      []int32 `json:"from"`
	To        []int32 `json:"to"`
	Bytes     int64   `json:"bytes"`
	Why       string  `json:"why"`
}

// BalanceState describes the cluster to package placement, as the controller does. Traffic is not known here.
func (o *Overview) BalanceState() placement.State {
	var s placement.State
	for _, n := range o.nodes {
		s.Nodes = append(s.Nodes, placement.Node{ID: n.ID, Rack: n.Rack, Up: n.Up, Leaving: n.Draining,
			Avoided: o.Avoids(n.ID), DiskSize: n.DiskSize, DiskFree: n.DiskFree})
	}
	moves := map[record.TopicPartition]client.Move{}
	for _, m := range o.Moving {
		moves[record.TopicPartition{Topic: m.Topic, Partition: m.Partition}] = m
	}
	moving := map[record.TopicPartition]placement.Partition{}
	for i := range o.topics {
		t := &o.topics[i]
		for _, p := range t.Partitions {
			of := record.TopicPartition{Topic: *t.Topic, Partition: p.Partition}
			_, changing := o.changing[of]
			part := placement.Partition{Topic: *t.Topic, Index: p.Partition, Nodes: p.Replicas, Changing: changing, Shrinks: t.IsInternal, Bytes: o.bytes[of]}
			if m, ok := moves[of]; ok {
				leaves := func(id int32) bool { return slices.Contains(m.Removing, id) }
				part.Nodes = slices.DeleteFunc(slices.Clone(m.Replicas), leaves)
				part.Gaining = m.Adding
				part.Losing = m.Removing
				moving[of] = part
			}
			s.Partitions = append(s.Partitions, part)
		}
	}
	o.completeState(&s)
	for i := range s.Nodes {
		o.countMoves(&s, &s.Nodes[i], moving)
	}
	return s
}

// countMoves adds the bytes that moving partitions bring to a node, and take from it.
func (o *Overview) countMoves(s *placement.State, n *placement.Node, moving map[record.TopicPartition]placement.Partition) {
	for _, part := range moving {
		if slices.Contains(part.Gaining, n.ID) {
			n.Incoming += part.Bytes
		}
	}
	for _, t := range o.held[n.ID] {
		for _, p := range t.Partitions {
			switch part := moving[record.TopicPartition{Topic: t.Topic, Partition: p.Partition}]; {
			case slices.Contains(part.Gaining, n.ID):
				n.Incoming -= p.Size
			case slices.Contains(part.Losing, n.ID) && !s.Waits(&part):
				n.Outgoing += p.Size
			}
		}
	}
}
