package bystanders

const (
	kB = 1000
	MB = 1000 * kB
)

var rows = []row{
	// Producers.
	{name: "slow-senders", load: slowProducers(60, 100*kB), bystander: liveTraffic(100 * kB), reached: spooled},
	{name: "slow-senders-tls", setup: setup{tls: true}, load: slowProducers(60, 100*kB), bystander: liveTraffic(100 * kB), reached: spooled},
	{name: "stalled-senders", load: stalledProducers(30), bystander: liveTraffic(100 * kB), reached: spooled, sample: true},
	{name: "bulk-producers", load: bulkProducers(30), bystander: liveTraffic(100 * kB), lenient: true}, // They saturate the disk.
	{name: "forwarded-producers", setup: singleEndpoint, load: bulkProducers(30), bystander: liveTraffic(100 * kB), lenient: true},
	{name: "stalled-partition", setup: setup{nodes: 3}, load: producersOfStalledPartition(40), bystander: liveTraffic(100 * kB), reached: writesWaited},
	{name: "compressing-producers", load: compressingProducers(16), bystander: compressedTraffic},
	{name: "throttled-producers", load: throttledProducers(40), bystander: liveTraffic(100 * kB)},

	// Consumers.
	{name: "slow-consumers", load: slowConsumers(20, MB), bystander: liveTraffic(kB)},
	{name: "slow-consumers-tls", setup: setup{tls: true}, load: slowConsumers(20, 200*kB), bystander: liveTraffic(kB)},
	{name: "forwarded-consumers", setup: singleEndpoint, load: slowConsumers(20, 200*kB), bystander: liveTraffic(kB)},
	{name: "tiered-consumers", setup: setup{tiered: true}, load: slowTieredConsumers(20, 200*kB), bystander: archiveReader,
		reached: downloaded, lenient: true}, // The crowd's first downloads may hold the whole cache for two seconds.
	{name: "waiting-consumers", load: waitingConsumers(32), bystander: liveTraffic(kB)},
	{name: "slow-share-consumers", load: slowShareConsumers(30, 200*kB), bystander: liveTraffic(kB)},
	{name: "wide-consumers", load: wideConsumers(120), bystander: wideOffsetLookup},
	{name: "fetch-sessions", load: abandonedFetchSessions, bystander: newConsumers},
	{name: "many-sent-files", setup: fewOpenFiles, load: slowConsumersOfManyFiles(32, 100*kB), bystander: liveTraffic(100 * kB)},
	{name: "cold-consumers", load: coldConsumers(16), bystander: liveTraffic(kB), reached: readCold},
	{name: "share-sessions", setup: fewShareSessions, load: surplusWorkers, bystander: worker, reached: sessionsRejected},
	{name: "failing-workers", setup: setup{delays: true}, load: failingWorkers, bystander: worker},
	{name: "scheduled-jobs", setup: setup{delays: true}, load: scheduledJobs, bystander: delayedWorker},

	// Connections and admin clients.
	{name: "leaked-connections", load: leakedConnections, bystander: newProducers, reached: evicted},
	{name: "reconnecting-clients", setup: setup{tls: true}, load: reconnectingClients(16), bystander: newProducers},
	{name: "outdated-passwords", setup: setup{tls: true, plain: true}, load: outdatedPasswords(200), bystander: plainScript, reached: passwordsWaited},
	{name: "large-tokens", setup: setup{tls: true, tokens: true}, load: largeTokens(300, 16*kB), bystander: newProducers, reached: tokensWaited},
	{name: "group-listers", load: groupListers(40), bystander: committer},
	{name: "large-responses", load: slowConfigReaders(30, 100*kB), bystander: configReader, reached: spooled},

	// Coordinators.
	{name: "committing-consumers", load: committingConsumers(50), bystander: committer},
	{name: "one-off-groups", load: oneOffGroups, bystander: committer, reached: groupsRejected},
	{name: "one-off-transactional-ids", load: oneOffTransactionalIDs, bystander: checkpoints},
	{name: "wide-transactions", load: wideTransactions(40), bystander: checkpoints},
	{name: "forwarded-joins", setup: largeSingleEndpoint, load: rebalancingConsumers(4300), bystander: remoteCommitter, reached: joinsRejected},
	{name: "one-off-producers", load: oneOffProducers, bystander: newProducers, reached: producersRejected},

	// HTTP.
	{name: "slow-http-readers", setup: gateway, load: slowHTTPReaders(60, 50*kB), bystander: httpTraffic(900 * kB), reached: spooled},
	{name: "slow-http-readers-beside-kafka", setup: gateway, load: slowHTTPReaders(60, 50*kB), bystander: liveTraffic(kB), reached: spooled},
	{name: "waiting-http-readers", setup: gateway, load: waitingHTTPReaders(1400), bystander: httpTraffic(kB), reached: pollsRejected},
	{name: "slow-http-workers", setup: gateway, load: slowHTTPWorkers(60, 50*kB), bystander: httpJobs, reached: spooled},
	{name: "slow-http-writers", setup: gateway, load: slowHTTPWriters(40, 50*kB), bystander: httpTraffic(900 * kB), reached: spooled},
	{name: "oversized-http-pool", setup: gateway, load: gatewayPool, bystander: newGatewayClients, reached: gatewayRejected},
	{name: "oversized-registry-pool", setup: setup{registry: true}, load: registryPool, bystander: newRegistryClients, reached: registryRejected},
	{name: "schema-listers", setup: setup{registry: true}, load: slowSchemaListers(30, 100*kB), bystander: schemaUser},
}

var (
	singleEndpoint = setup{nodes: 3, singleEndpoint: true}
	gateway        = setup{gateway: true}
)

// These metrics show that a limit was reached.
const (
	downloaded        = "chronik_remote_received_bytes_total"
	groupsRejected    = `chronik_budget_rejections_total{budget="groups"}`
	producersRejected = `chronik_budget_rejections_total{budget="producers"}`
	pollsRejected     = `chronik_limit_rejections_total{limit="http_polls"}`
	sessionsRejected  = `chronik_limit_rejections_total{limit="share_sessions"}`
	joinsRejected     = `chronik_limit_rejections_total{limit="forwarded_group_requests"}`
	passwordsWaited   = `chronik_limit_long_waits_total{limit="password_checks"}`
	tokensWaited      = `chronik_limit_long_waits_total{limit="authentication_memory"}`
	retriesLimited    = `chronik_share_limited_partitions{group="mailers",limit="memory",topic="mail"}`
	transactionsFill  = `chronik_budget_used_ratio{budget="open_transactions"}`
	gatewayRejected   = `chronik_limit_rejections_total{limit="http_connections"}`
	registryRejected  = `chronik_limit_rejections_total{limit="registry_connections"}`
	schedulesLimited  = `chronik_share_limited_partitions{group="mailers",limit="waiting",topic="mail"}`
	readCold          = `chronik_io_bytes_total{class="cold_read"}`
	writesWaited      = `chronik_limit_long_waits_total{limit="request_memory"}`
	spooled           = "chronik_server_spooled_bytes_total"
	evicted           = `chronik_server_connections_cut_total{reason="idle while others needed its place"}`
)
