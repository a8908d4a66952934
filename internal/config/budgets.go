package config

// A Budget is one share of the node's memory limit. The table below is the only place that divides that limit. Fit, the
// check at startup, the output of --check and the tables in the manual all follow from it.
type Budget int

// The budgets, in the order in which the manual lists them.
const (
	baseBudget Budget = iota
	RequestBudget
	largestRequestBudget
	DecodedBudget
	inflateBudget
	FetchBudget
	ResponseBudget
	connectionBudget
	adminHeaderBudget
	WALCacheBudget
	peerBudget
	cleanerBudget
	RemoteBudget
	GroupBudget
	ProducerBudget

	replicaBudget
	pendingWriteBudget
	WriteBufferBudget
	RemoteReplicationBudget
	dormantGroupBudget
	TransactionalIDBudget
	OpenTransactionBudget
	JobScheduleBudget
	JobRetryBudget
	HTTPUploadBudget
	HTTPWriteBudget
	HTTPFetchBudget
	HTTPDecodeBudget
	HTTPPageBudget
	HTTPJobBudget
	HTTPSchemaBudget
	HTTPConnectionBudget
	HTTPLargestRequestBudget
	NewSchemaBudget
	StoredSchemaBudget
	RegistryHeaderBudget

	budgetCount
)

const (
	// smallMemory is the memory limit below which some budgets get a smaller share.
	smallMemory = 1 << 30
	// usualMemory is the memory limit up to which no budget exceeds its usual size.
	usualMemory = 4 << 30
)

// DormantGroupDivisor is how many times GroupBudget is larger than the memory for the ids of expired groups without offsets.
const DormantGroupDivisor = 4

// budgetRule says how large a budget is. Sizes are in bytes.
type budgetRule struct {
	name string
	// flag is the setting that replaces the rule. It is empty if there is none.
	flag string
	// limit returns the field that Fit sets. It is nil if the budget's owner calls Budget.Size.
	limit func(*Limits) *int64
	// used reports whether a node has the feature that needs the budget. It is nil if every node has.
	used func(*Node) bool

	// The share is the memory limit, less offset, divided by divisor. It is never below least. If smallDivisor is set, it
	// replaces divisor below smallMemory. A budget without a divisor always has its usual size.
	divisor, smallDivisor, offset, least int64
	// usual caps the share. It is also the size while the memory limit is unknown. With 0, the share has no cap.
	usual int64
	// grows raises that cap in proportion to the memory limit, above usualMemory (growth.go).
	grows bool
	// buffer is set if the budget holds only data in passing or cached data. It then follows Node.BufferMemory.
	buffer bool
	// reservePercent is how far established clients may exceed the budget. Reserves are always overcommitted.
	reservePercent int64

	// overcommitted is set if the check at startup does not count the budget. Such a budget is a ceiling that stops one
	// kind of load from taking all memory. Nothing is set aside for it, so the ceilings together exceed the memory limit.
	overcommitted bool
}

var budgetRules = [budgetCount]budgetRule{
	baseBudget: {name: "the node itself", usual: baseMemory},
	// The reserve has three parts, and is rounded up. A semaphore.Semaphore exceeds its limit by up to a half while partly
	// read requests wait. Small frames, and connections with little in flight, each have a sixteenth (kafka/server).
	RequestBudget: {name: "requests in flight", flag: "request-memory", buffer: true,
		divisor: 12, usual: defaultRequestMemory, grows: true, reservePercent: 63,
		limit: func(l *Limits) *int64 { return &l.RequestMemory }},
	largestRequestBudget: {name: "one more request of the largest size", flag: "max-request-bytes",
		divisor: 12, least: LeastFrameBytes, usual: defaultMaxFrameBytes,
		limit: func(l *Limits) *int64 { return &l.MaxFrameBytes }},
	// The reserve is the budget for large fetches, which may wait for records and so are kept apart.
	DecodedBudget: {name: "large requests after decoding", buffer: true,
		divisor: 20, usual: defaultDecodedMemory, grows: true, reservePercent: 100,
		limit: func(l *Limits) *int64 { return &l.DecodedMemory }},
	inflateBudget: {name: "decompression",
		divisor: 16, least: leastInflateMemory, usual: defaultInflateMemory, grows: true,
		limit: func(l *Limits) *int64 { return &l.InflateMemory }},
	FetchBudget: {name: "fetched records", buffer: true,
		divisor: 12, usual: defaultFetchMemory, grows: true,
		limit: func(l *Limits) *int64 { return &l.FetchMemory }},
	ResponseBudget: {name: "other large responses", buffer: true,
		divisor: 20, usual: defaultResponseMemory, grows: true, reservePercent: 25,
		limit: func(l *Limits) *int64 { return &l.ResponseMemory }},
	connectionBudget: {name: "Kafka connections", flag: "max-connections", buffer: true,
		divisor: 10, smallDivisor: 13, usual: defaultMaxConnections * connectionMemory, grows: true},
	adminHeaderBudget: {name: "the console's large headers", used: (*Node).LargeAdminHeaders, buffer: true,
		divisor: 32, usual: AdminConnections * LargeHeaderMemory},
	WALCacheBudget: {name: "write-ahead log cache", flag: "wal-cache-bytes", buffer: true,
		divisor: 16, usual: defaultWALCacheBytes, grows: true,
		limit: func(l *Limits) *int64 { return &l.WALCacheBytes }},
	// The peers divide the share. The sizes least and usual are those of one peer. They do not grow, because they
	// depend on the link to that peer, and on what a smaller peer accepts.
	peerBudget: {name: "messages to peers", used: hasPeers, buffer: true,
		divisor: 12, least: leastPeerBytes, usual: defaultPeerMemory,
		limit: func(l *Limits) *int64 { return &l.PeerMemory }},
	// With less memory for keys, compaction takes more passes. It does not grow, because the table is sized by the number
	// of records, so that a quiet node with a large log would fill it.
	cleanerBudget: {name: "keys during compaction", buffer: true,
		divisor: 8, smallDivisor: 32, usual: DefaultCleanerMemory,
		limit: func(l *Limits) *int64 { return &l.CleanerMemory }},
	RemoteBudget: {name: "object storage", flag: "remote-memory", used: hasBucket, buffer: true,
		divisor: 10, offset: MinMemory, least: 8 << 20, usual: defaultRemoteMemory, grows: true,
		limit: func(l *Limits) *int64 { return &l.RemoteMemory }},
	GroupBudget: {name: "consumer groups",
		divisor: 32, usual: defaultGroupMemory, grows: true, reservePercent: 100,
		limit: func(l *Limits) *int64 { return &l.GroupMemory }},
	ProducerBudget: {name: "idempotent producers",
		divisor: 16, smallDivisor: 32, usual: defaultProducerMemory, grows: true, reservePercent: 25,
		limit: func(l *Limits) *int64 { return &l.ProducerMemory }},

	replicaBudget: {name: "partition replicas", divisor: 2, overcommitted: true},
	pendingWriteBudget: {name: "uncommitted and timed-out writes", buffer: true,
		divisor: 4, usual: 512 << 20, grows: true, overcommitted: true},
	// It does not grow, because its records must fit into a part of the write-ahead log too.
	WriteBufferBudget: {name: "records of quiet partitions until their write", buffer: true,
		divisor: 20, smallDivisor: 32, usual: 192 << 20, overcommitted: true},
	RemoteReplicationBudget: {name: "remote replication", used: hasRemoteReplication, buffer: true,
		divisor: 4, usual: 256 << 20, grows: true, overcommitted: true},
	// It follows GroupBudget (Node.Budget).
	dormantGroupBudget: {name: "ids of stopped groups without offsets", divisor: 32 * DormantGroupDivisor, overcommitted: true},
	// A healthy Flink job keeps an id for each subtask and checkpoint of a week, so this share is large.
	TransactionalIDBudget: {name: "transactional ids", divisor: 3, overcommitted: true,
		limit: func(l *Limits) *int64 { return &l.TransactionalIDMemory }},
	OpenTransactionBudget: {name: "open transactions", divisor: 32, reservePercent: 200, overcommitted: true,
		limit: func(l *Limits) *int64 { return &l.TransactionMemory }},
	JobScheduleBudget: {name: "schedules of delayed and ordered jobs", divisor: 16, reservePercent: 50, overcommitted: true},
	JobRetryBudget:    {name: "retries of share groups", divisor: 32, overcommitted: true},

	HTTPUploadBudget:     httpRule("request bodies during their upload", 32),
	HTTPWriteBudget:      httpRule("writes until their commit", 16),
	HTTPFetchBudget:      httpRule("records that are being turned into JSON", 32),
	HTTPDecodeBudget:     httpRule("records that are being decoded with a schema", 64),
	HTTPPageBudget:       httpRule("responses and events that readers have not received", 32),
	HTTPJobBudget:        httpRule("jobs that workers have not received", 32),
	HTTPSchemaBudget:     httpRule("cached schemas", 64),
	HTTPConnectionBudget: httpRule("connections", 2),
	HTTPLargestRequestBudget: {name: "HTTP: one request beyond its budget", used: hasGateway, buffer: true,
		divisor: 2, overcommitted: true},

	// A request holds two parsed schemas at a time. A stored schema may be larger than a new one, because clients depend
	// on it.
	NewSchemaBudget:    {name: "registry: parsing a new schema", used: hasRegistry, divisor: 5, overcommitted: true},
	StoredSchemaBudget: {name: "registry: parsing a stored schema", used: hasRegistry, divisor: 2, overcommitted: true},
	RegistryHeaderBudget: {name: "registry: large headers", used: hasRegistryGroups,
		divisor: 8, usual: RegistryConnections * LargeHeaderMemory, grows: true, overcommitted: true},
}

// httpRule returns the rule of a budget of the HTTP gateway. They all reach their usual size at 2 GiB.
func httpRule(name string, divisor int64) budgetRule {
	return budgetRule{name: "HTTP: " + name, used: hasGateway, buffer: true,
		divisor: divisor, usual: 2 << 30 / divisor, grows: true, overcommitted: true}
}

func hasPeers(n *Node) bool          { return len(n.Members()) > 1 }
func hasBucket(n *Node) bool         { return n.Remote.URL != "" }
func hasGateway(n *Node) bool        { return n.HTTP.Addr != "" }
func hasRegistry(n *Node) bool       { return n.Registry.Addr != "" }
func hasRegistryGroups(n *Node) bool { return hasRegistry(n) && n.OIDC.GroupsClaim != "" }

// Size returns the budget's default size for a memory limit, both in bytes. If the limit is 0, which means unknown, it
// returns the usual size, or 0 for a budget without one.
func (b Budget) Size(memory int64) int64 {
	r := &budgetRules[b]
	switch {
	case memory <= 0 || r.divisor == 0:
		return r.usual
	case r.usual == 0:
		return r.share(memory, 1)
	case r.grows:
		return min(r.share(memory, 1), scaled(r.usual, memory))
	}
	return min(r.share(memory, 1), r.usual)
}

// Reserve returns by how many bytes established clients may exceed the budget, given its size in bytes.
func (b Budget) Reserve(size int64) int64 {
	percent := budgetRules[b].reservePercent
	return size/100*percent + size%100*percent/100
}

// MemoryFor returns the memory limit at which a budget without a usual size has the given size. Both are in bytes.
func (b Budget) MemoryFor(size int64) int64 { return size * budgetRules[b].divisor }

// share returns the bytes of a memory limit that each of the budget's holders may get at most.
func (r *budgetRule) share(memory, holders int64) int64 {
	divisor := r.divisor
	if r.smallDivisor != 0 && memory < smallMemory {
		divisor = r.smallDivisor
	}
	return max((memory-r.offset)/divisor/holders, r.least)
}

// usedBy reports whether a node needs the budget.
func (r *budgetRule) usedBy(n *Node) bool { return r.used == nil || r.used(n) }

// scaled returns a default for a memory limit. It is usual up to usualMemory, and grows in proportion above that.
func scaled(usual, memory int64) int64 {
	if memory <= usualMemory {
		return usual
	}
	return int64(float64(usual) * (float64(memory) / usualMemory))
}
