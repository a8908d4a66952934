package waits

// Limit is one of the limits that the clients of a node share. docs/internals/shared-limits.md describes them.
type Limit uint8

// The limits. Each has a row in descriptions.
const (
	Connections Limit = iota
	ConnectionsPerAddress
	AuthenticationMemory
	PasswordChecks
	RequestMemory
	DecodedMemory
	ResponseMemory
	FetchMemory
	DiskReads
	Downloads
	Decompression
	PartitionWrites
	DelayedWrites
	ForwardedWrites
	ForwardedGroupRequests
	ForwardedFetches
	ShareSessions
	AdminRequests
	Coordinators
	HTTPConnections
	HTTPUploads
	HTTPWrites
	HTTPReads
	HTTPResponses
	HTTPJobs
	HTTPPolls
	RegistryConnections
	RegistryRequests

	// Count is the number of limits.
	Count
)

// Description has the words for a limit.
type Description struct {
	// Label is the value of the metrics' label "limit". It never changes once it is released.
	Label string
	// What completes the phrase "for lack of".
	What string
	// Advice says what an operator can do, in whole sentences.
	Advice string
}

const (
	moreMemory       = "Give the node more memory, or add nodes."
	reuseConnections = "Have that client reuse its connections. " + moreMemory
	useLeaders       = "Let that client use a listener that is not a single endpoint, or add nodes."
)

var descriptions = [Count]Description{
	Connections: {"connections", "connection slots",
		"Have that client reuse its connections, or raise --max-connections."},
	ConnectionsPerAddress: {"connections_per_address", "connection slots for one address",
		"Raise --max-connections-per-addr if many clients share that address, or have them reuse their connections."},
	AuthenticationMemory: {"authentication_memory", "memory for authentication requests",
		"Find out why that client sends large SASL requests slowly."},
	PasswordChecks: {"password_checks", "CPU time for password checks",
		"Have that client keep its connections open or use SCRAM, or give the node more CPUs."},
	RequestMemory: {"request_memory", "request memory",
		"Check the latency of the disks and of that client's network, set a quota for it, or raise --request-memory."},
	DecodedMemory: {"decoded_memory", "memory for large decoded requests",
		"Have that client name fewer partitions in a request. " + moreMemory},
	ResponseMemory: {"response_memory", "memory for large responses",
		"Have that client ask for fewer topics or groups at a time. " + moreMemory},
	FetchMemory: {"fetch_memory", "memory for fetched records",
		"Lower that client's fetch.max.bytes. " + moreMemory},
	DiskReads: {"disk_reads", "disk throughput for old records",
		"chronik client list --sort disk shows who reads them. Set a quota for that client, or use a faster disk."},
	Downloads: {"downloads", "capacity for downloads from object storage",
		"chronik client list --sort out shows who reads the most. Replay fewer partitions at a time, or raise --remote-memory."},
	Decompression: {"decompression", "decompression memory",
		"Lower that client's compression level. " + moreMemory},
	PartitionWrites: {"partition_writes", "write capacity in a partition",
		"Look for nodes that are down or slow, and check the latency of the disks. " +
			"If all are healthy, spread the records over more partitions, or set a quota for that client."},
	DelayedWrites: {"delayed_writes", "memory for writes that wait for remote replication",
		"Check the latency of the disks, or set a quota for that client. " + moreMemory},
	ForwardedWrites:        {"forwarded_writes", "capacity for forwarded writes", useLeaders},
	ForwardedGroupRequests: {"forwarded_group_requests", "capacity for forwarded group requests", useLeaders},
	ForwardedFetches:       {"forwarded_fetches", "capacity for forwarded fetches", useLeaders},
	ShareSessions: {"share_sessions", "share sessions",
		"Run fewer workers, or raise group.share.max.share.sessions."},
	AdminRequests: {"admin_requests", "capacity for lists of groups, transactions or clients, or for elections",
		"Have that client send these requests less often."},
	Coordinators: {"coordinators", "a turn at a group or transaction coordinator",
		"Look for a very large group that rebalances, or for an expensive regular expression in a subscription."},
	HTTPConnections:     {"http_connections", "connection slots on the HTTP gateway", reuseConnections},
	HTTPUploads:         {"http_uploads", "memory for HTTP request bodies", "Have that client send smaller requests. " + moreMemory},
	HTTPWrites:          {"http_writes", "memory for HTTP writes", "Have that client send smaller requests. " + moreMemory},
	HTTPReads:           {"http_reads", "memory for HTTP reads", moreMemory},
	HTTPResponses:       {"http_responses", "memory for unread HTTP responses", "Check that client's network. " + moreMemory},
	HTTPJobs:            {"http_jobs", "memory for HTTP jobs", "Have that client take fewer jobs at a time. " + moreMemory},
	HTTPPolls:           {"http_polls", "slots for HTTP streams and long polls", "Have that client keep fewer of them open. " + moreMemory},
	RegistryConnections: {"registry_connections", "connection slots on the schema registry", reuseConnections},
	RegistryRequests: {"registry_requests", "capacity in the schema registry",
		"Have that client cache its schemas, and list them less often."},
}

// Describe returns the words for the limit.
func (l Limit) Describe() Description { return descriptions[l] }
