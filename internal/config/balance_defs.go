package config

import "math"

// Broker configs for leader and replica balancing.
const (
	// LeaderRebalance and LeaderCheck are Kafka's configs for preferred leader election.
	LeaderRebalance = "auto.leader.rebalance.enable"
	LeaderCheck     = "leader.imbalance.check.interval.seconds"
	// PartitionBalance and PartitionAbsence control automatic partition reassignment. Kafka does not have them.
	PartitionBalance = "auto.partition.balance.enable"
	PartitionAbsence = "auto.partition.balance.absence.ms"
	// PartitionBalanceDelay is how long an imbalance must last before data are copied for it.
	PartitionBalanceDelay = "auto.partition.balance.delay.ms"
	// SickNodeDetection and SickNodeDelay control when leadership moves away from a degraded node.
	SickNodeDetection = "sick.node.detection.enable"
	SickNodeDelay     = "sick.node.delay.ms"
	// LeaderRacks is a topic config, and DefaultLeaderRacks its default.
	LeaderRacks        = "leader.racks"
	DefaultLeaderRacks = "default.leader.racks"
	// RackToleranceRequired states that the cluster must survive the loss of a rack.
	RackToleranceRequired = "rack.fault.tolerance.required"
	// ReplicasPinned is a topic config that exempts the topic from automatic balancing.
	ReplicasPinned = "replicas.pinned"
	// Drain moves all leadership and replicas off a node. It is set for a single node.
	Drain = "node.drain"
	// ReassignmentRate throttles all reassignments. DrainRate takes its place while a single node drains.
	ReassignmentRate = "reassignment.throttled.rate"
	DrainRate        = "node.drain.throttled.rate"
	// ClockJumpDelay postpones deletion in a small cluster after a clock jump.
	ClockJumpDelay = "clock.jump.deletion.delay.ms"
	// NodeVersion reports which build a node runs.
	NodeVersion = "node.version"
)

func balanceDefs() []*Def {
	return []*Def{
		{Name: LeaderRebalance, Type: Boolean, Default: "true", ReadOnly: true,
			Doc: "Whether this node automatically transfers leadership back to each partition's preferred leader (its " +
				"first replica), once that replica has caught up."},
		{Name: LeaderCheck, Type: Long, Default: "300", Min: 1, Max: math.MaxInt64, ReadOnly: true,
			Doc: "How often this node transfers leadership back to the preferred leaders, in seconds. " +
				"Requires auto.leader.rebalance.enable."},
		{Name: PartitionBalance, Type: Boolean, Default: "true", ForAll: true,
			ChronikOnly: true,
			Doc: "Whether partitions are reassigned automatically: onto new nodes, away from nodes that stay offline " +
				"or whose disks are nearly full, and across racks."},
		{Name: PartitionAbsence, Type: Long, Default: "900000", Min: 10_000, Max: math.MaxInt64, ForAll: true,
			ChronikOnly: true,
			Doc:         "How long a node may be offline before its replicas are rebuilt on other nodes, in milliseconds."},
		{Name: PartitionBalanceDelay, Type: Long, Default: "86400000", Min: 0, Max: math.MaxInt64, ForAll: true,
			ChronikOnly: true,
			Doc: "How long an uneven load must last before data are copied to even it out, in milliseconds. Added nodes, " +
				"drains and nearly full disks do not wait. 0 balances at once."},
		{Name: RackToleranceRequired, Type: Boolean, Default: "false", ForAll: true,
			ChronikOnly: true,
			Doc: "Whether the cluster must survive the loss of a rack (availability zone). The status and the metrics then report " +
				"what such a loss would stop even if there are fewer than three racks, or nodes without one. Placement does not change."},
		{Name: SickNodeDetection, Type: Boolean, Default: "true", ForAll: true,
			ChronikOnly: true,
			Doc: "Whether to detect a degraded node (gray failure), which is one that is much slower than its peers, " +
				"and move leadership and clients away from it."},
		{Name: SickNodeDelay, Type: Long, Default: "100", Min: 10, Max: 60_000, ForAll: true,
			ChronikOnly: true,
			Doc: "The minimum CPU, disk or network latency of log entries at which a node can be considered degraded, " +
				"in milliseconds."},
		{Name: ClockJumpDelay, Type: Long, Default: "3600000", Min: 0, Max: math.MaxInt64, ForAll: true,
			ChronikOnly: true, LosesData: true,
			Doc: "How long a cluster of one or two nodes postpones deletion by age and offset expiry after a forward " +
				"clock jump or a downtime " +
				"of more than a day, in milliseconds. 0 turns this off."},
		{Name: NodeVersion, Type: String, NullDefault: true, ReadOnly: true,
			ChronikOnly: true, Agreement: DescribesNode,
			Doc: "The version of Chronik that the node runs."},
		{Name: Drain, Type: Boolean, Default: "false",
			ChronikOnly: true,
			Doc: "Whether to move all leadership and replicas off the node, so that it can be decommissioned. " +
				"`chronik cluster drain` sets this for a single node."},
		{Name: ReassignmentRate, Type: Long, Default: "9223372036854775807", Min: 1, Max: math.MaxInt64, ForAll: true,
			ChronikOnly: true,
			Doc: "The bytes per second that each node may send, and receive, for all reassignments except repairs. " +
				"A drain that starts moves the value to its node.drain.throttled.rate."},
		{Name: DrainRate, Type: Long, Default: "9223372036854775807", Min: 1, Max: math.MaxInt64,
			ChronikOnly: true,
			Doc:         "Takes the place of reassignment.throttled.rate while this node is draining and holds replicas."},
	}
}

// RequiresRackTolerance reports whether RackToleranceRequired is set.
func (l Layers) RequiresRackTolerance() bool { return isTrue(l.BrokerValue(RackToleranceRequired)) }
