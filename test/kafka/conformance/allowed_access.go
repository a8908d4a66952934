package conformance

// allowedAccess has the intended differences in clients' permissions.
var allowedAccess = []allowance{
	{keys: []int16{0, 10, 33, 37, 44, 45, 48, 68, 76, 77, 78, 79, 88, 90}, paths: []string{"Groups.ErrorMessage",
		"Topics.Partitions.ErrorMessage", "Topics.ErrorMessage", "Coordinators.ErrorMessage",
		"Resources.ErrorMessage", "ErrorMessage"}, ours: "text",
		reason: "Chronik says why; Kafka leaves the message null or empty."},
	{keys: []int16{1}, paths: []string{"ErrorCode", "Topics"}, steps: []string{"nothing is allowed", "then DESCRIBE"},
		reason: "If a request names a topic id that does not exist and a topic that the client may not read, " +
			"Kafka fails with an unknown error. Chronik refuses the topic."},
	{keys: []int16{19}, paths: []string{"Topics.Configs[min.insync.replicas].Source"},
		reason: "Kafka copies this broker config to the cluster's metadata."},
	{keys: []int16{30}, paths: []string{"Results.ErrorCode", "Results.ErrorMessage"}, steps: []string{"then ALTER"},
		reason: "If one ACL is invalid, Kafka fails the whole request with an unknown error. Chronik answers each by itself."},
	{keys: []int16{50}, paths: []string{""}, steps: []string{"nothing is allowed"},
		reason: "Kafka never answers a client that may not describe the cluster. Chronik refuses it."},
	{keys: []int16{50}, paths: []string{"Results"},
		reason: "The user is one of SCRAM here, and in Kafka one of its configuration."},
	{keys: []int16{91}, paths: []string{"Topics.TopicID"}, ours: "no id",
		reason: "Kafka gives the id of a refused topic, and so reveals that it exists."},
	{keys: []int16{65}, paths: []string{"TransactionStates.ErrorCode"}, kafka: "16", ours: "105",
		reason: "In Kafka another broker coordinates the transactional id. Chronik has no transactions yet."},
}
