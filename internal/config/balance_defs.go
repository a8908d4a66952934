package config

import "math"

// Broker configs for the balance of leaders and replicas.
const (
	// LeaderRebalance and LeaderCheck are Kafka's.
	LeaderRebalance = "auto.leader.rebalance.enable"
	LeaderCheck     = "leader.imbalance.check.interval.seconds"
	// PartitionBalance and PartitionAbsence are not.
	PartitionBalance = "auto.partition.balance.enable"
	PartitionAbsence = "auto.partition.balance.absence.ms"
	// SickNodeDetection and SickNodeDelay decide when a slow node loses its leaderships.
	SickNodeDetection = "sick.node.detection.enable"
	SickNodeDelay     = "sick.node.delay.ms"
	// LeaderRacks is a topic config, and DefaultLeaderRacks its default.
	LeaderRacks        = "leader.racks"
	DefaultLeaderRacks = "default.leader.racks"
	// Drain is set for a single node.
	Drain = "node.drain"
	// ClockJumpDelay postpones deletion in a small cluster after a clock jump.
	ClockJumpDelay = "clock.jump.deletion.delay.ms"
	// NodeVersion tells which build a node runs.
	NodeVersion = "node.version"
)

func balanceDefs() []*Def {
	return []*Def{
		{Name: LeaderRebalance, Type: Boolean, Default: "true", ReadOnly: true,
			Doc: "Whether this node gives leaderships back to the preferred leaders, which are the first of each partition's replicas, once these have every record."},
		{Name: LeaderCheck, Type: Long, Default: "300", Min: 1, Max: math.MaxInt64, ReadOnly: true,
			Doc: "How often this node gives leaderships back to the preferred leaders, in seconds. It needs auto.leader.rebalance.enable."},
		{Name: PartitionBalance, Type: Boolean, Default: "true", ForAll: true,
			Doc: "Whether partitions move by themselves: to nodes that join, off nodes that stay away, off disks that are nearly full, and to other racks."},
		{Name: PartitionAbsence, Type: Long, Default: "900000", Min: 10_000, Max: math.MaxInt64, ForAll: true,
			Doc: "How long a node may be away before its replicas are rebuilt on other nodes, in milliseconds."},
		{Name: SickNodeDetection, Type: Boolean, Default: "true", ForAll: true,
			Doc: "Whether the nodes compare their speeds, and take leaderships and clients from one that is much slower than the others."},
		{Name: SickNodeDelay, Type: Long, Default: "100", Min: 10, Max: 60_000, ForAll: true,
			Doc: "How long entries must wait for a node's processor, disk or network before it can count as sick, in milliseconds."},
		{Name: ClockJumpDelay, Type: Long, Default: "3600000", Min: 0, Max: math.MaxInt64, ForAll: true,
			Doc: "How long a cluster of one or two nodes postpones deletion by age and offset expiry after a forward clock jump or a downtime " +
				"of more than a day, in milliseconds. 0 turns this off."},
		{Name: NodeVersion, Type: String, NullDefault: true, ReadOnly: true, Doc: "The version of Chronik that the node runs."},
		{Name: Drain, Type: Boolean, Default: "false",
			Doc: "Whether the node is to lead and hold nothing, so that it can be removed. It is set for a single node: `chronik cluster drain` does that."},
	}
}
