package conformance

// allowedInOutage are the intended differences while a broker is stopped.
var allowedInOutage = []allowance{
	{keys: []int16{0, 61}, paths: []string{"Topics.Partitions.ErrorMessage"}, ours: "text",
		reason: "Chronik says why; Kafka leaves the message null."},
	{keys: []int16{0, 1}, paths: []string{"Topics.Partitions.CurrentLeader.LeaderEpoch"}, ours: "-1", steps: []string{"no leader"},
		reason: "Without a leader, Chronik returns no epoch either. Clients use both or none."},
	{keys: []int16{0}, paths: []string{"Topics.Partitions.ErrorCode"}, kafka: "19", ours: "6", steps: []string{"a pair"},
		reason: "One of two replicas is not a majority, so Chronik has no leader until the other one returns. " +
			"Kafka's leader continues alone, and refuses writes that need two replicas in sync."},
	{keys: []int16{0}, paths: []string{"Topics.Partitions.LogStartOffset"}, kafka: "0", ours: "-1", steps: []string{"a pair"},
		reason: "There is no leader, see above, so nobody knows where the log starts."},
	{keys: []int16{3, 75}, paths: []string{"Topics.Partitions.ErrorCode", "Topics.Partitions.Leader",
		"Topics.Partitions.LeaderID"}, steps: []string{"outage-pair"},
		reason: "There is no leader, see above."},
	{keys: []int16{43}, paths: []string{"Topics.Partitions", "Topics.Partitions.ErrorCode"}, steps: []string{"outage-pair", ": of all"},
		reason: "There is no leader, see above, and none can be elected."},
	{keys: []int16{19}, paths: []string{""}, kafka: "error 0", ours: "error 39", steps: []string{"assigned to it and another"},
		reason: "Chronik does not create a partition that could not have a leader, see above."},
	{keys: []int16{19}, paths: []string{"Topics.Configs[min.insync.replicas].Source"}, kafka: "3", ours: "4",
		reason: "Kafka sets it for all brokers by itself, because its eligible leader replicas need it. Chronik always needs a majority."},
	{keys: []int16{75}, paths: []string{"Topics.Partitions.EligibleLeaderReplicas", "Topics.Partitions.LastKnownELR"},
		reason: "These fields describe how Kafka elects leaders. In Chronik a majority of the replicas elects by their logs."},
	{keys: []int16{55}, paths: []string{"Nodes.Listeners[CONTROLLER]", "Nodes.Listeners[RAFT]"},
		reason: "The listeners of voters have different names."},
	{keys: []int16{55}, paths: []string{"Topics.Partitions.CurrentVoters.ReplicaDirectoryID"}, kafka: "no id",
		reason: "Kafka's voters were set by a static configuration, and have no directory ids then. Chronik's always have them."},
	{keys: []int16{21}, paths: []string{"Topics.Partitions.ErrorCode", "Topics.Partitions.LowWatermark"}, steps: []string{"led by another"},
		reason: "In Chronik any node accepts the request and forwards it to the leader. A broker of Kafka refuses it (6)."},
	{keys: []int16{45}, paths: []string{"Topics.Partitions.ErrorCode", "Topics.Partitions.ErrorMessage"},
		steps: []string{"one more, on the stopped broker", "from one to the stopped broker", "cancelled"},
		reason: "Chronik refuses to move a partition to a stopped broker (39), so that there is nothing to cancel (85). " +
			"Kafka starts the move and waits for the broker."},
	{keys: []int16{46}, paths: []string{"Topics.Partitions.ErrorCode", "Topics.Partitions.ErrorMessage"}, kafka: nil, ours: nil, steps: []string{": cancelled"},
		reason: "Chronik can cancel a move that waits for the stopped broker. Kafka refuses, because the previous replicas have no leader."},
	{keys: []int16{64}, paths: []string{"ErrorCode", "ErrorMessage"}, steps: []string{"for good"},
		reason: "Chronik refuses to remove a broker (44) until its replicas have been moved, because their majorities include it."},
}
