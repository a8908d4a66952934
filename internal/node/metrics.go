package node

import (
	"math"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/base/netlimit"
	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/txn"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/cleaner"
	"github.com/chronik-go/chronik/internal/partition/scrub"
	"github.com/chronik-go/chronik/internal/raft/multiraft/leadership"
)

// metrics registers values that are read at each scrape.
type metrics struct {
	reg       prometheus.Registerer
	subsystem string // part of each name after "chronik_"; may be empty
	labels    prometheus.Labels
}

func (m metrics) gauge(name, help string, f func() float64) {
	m.reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts(m.opts(name, help)), f))
}

func (m metrics) counter(name, help string, f func() float64) {
	m.reg.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts(m.opts(name, help)), f))
}

func (m metrics) opts(name, help string) prometheus.Opts {
	return prometheus.Opts{Namespace: "chronik", Subsystem: m.subsystem, Name: name, Help: help, ConstLabels: m.labels}
}

// truth converts a bool to a gauge value of 1 or 0.
func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// registerListener registers the metrics of a listener. The listener for Kafka clients registers
// its own, in internal/kafka/server.
func registerListener(reg prometheus.Registerer, subsystem, who string, l interface {
	Connections() int
	Refused(reason string) int64
}) {
	metrics{reg: reg, subsystem: subsystem}.gauge("connections", "Open connections of "+who+".", func() float64 { return float64(l.Connections()) })
	for _, reason := range []string{netlimit.TooMany, netlimit.TooManyFromAddr} {
		metrics{reg, subsystem, prometheus.Labels{"reason": reason}}.counter("connections_refused_total",
			"Connections of "+who+" rejected, by reason.", func() float64 { return float64(l.Refused(reason)) })
	}
}

// registerMetrics registers the metrics of the core's parts. health returns the health of the
// cluster's partitions.
func (c *Core) registerMetrics(reg prometheus.Registerer, health func() gossip.Health) {
	m := metrics{reg: reg}
	c.registerRaft(m)
	c.registerPartitions(m, health)
	c.registerDisk(m)
	c.registerDamage(m)
	c.registerCleaner(metrics{reg: reg, subsystem: "log_cleaner"})
	c.registerThrottle(reg)
	registerIO(reg, c.env.IO)
	c.registerTransactions(m)
	c.registerContainment(reg)
	c.registerWaits(reg)
	c.registerSpool(reg)
	c.registerTopics(reg)
	c.registerGroups(reg)
	c.registerUsers(reg)
	c.registerHealth(reg)
	c.registerClock(reg)
	c.registerRacks(reg)
	c.registerShares(reg)
	c.registerBucket(reg)
	c.registerRemote(reg)
	c.registerLinks(reg)
	c.registerPolicies(reg)
	c.registerExpiry(reg)
}

// registerTransactions registers the metrics of the transactional ids that this node coordinates.
func (c *Core) registerTransactions(m metrics) {
	of := func(value func(txn.Stats) float64) func() float64 {
		return func() float64 { return value(c.transactions.Stats()) }
	}
	m.gauge("transactions_open", "Open transactions that this node coordinates. The oldest holds back read_committed consumers.",
		of(func(s txn.Stats) float64 { return float64(s.Open) }))
	m.gauge("transactions_oldest_seconds", "Age of the oldest open transaction that this node coordinates.",
		of(func(s txn.Stats) float64 { return s.Oldest.Seconds() }))
	m.counter("transactions_committed_total", "Transactions committed.", of(func(s txn.Stats) float64 { return float64(s.Committed) }))
	m.counter("transactions_aborted_total", "Transactions aborted.", of(func(s txn.Stats) float64 { return float64(s.Aborted) }))
	m.counter("transactions_timed_out_total", "Transactions aborted because they were open for longer than their timeout.",
		of(func(s txn.Stats) float64 { return float64(s.TimedOut) }))
	m.counter("transactions_seconds_total", "Total transaction duration, from the first partition added to the last marker.",
		of(func(s txn.Stats) float64 { return s.Lasted.Seconds() }))
}

// raftStats aggregates the state of this node's Raft replicas.
type raftStats struct {
	terms                 uint64
	led, metadata, fenced int // metadata is 1 if this node leads the metadata
	leaderKnown           int // 1 if some node leads the metadata, as far as this one knows
}

func (c *Core) raftStats() (f raftStats) {
	for _, r := range c.raft.Replicas() {
		st := r.Status()
		f.terms += st.Term
		if r.GroupID() == metadata.MetadataGroup && st.Leader != 0 {
			f.leaderKnown = 1
		}
		switch {
		case st.Ready && r.GroupID() == metadata.MetadataGroup:
			f.metadata++
		case st.Ready:
			f.led++
		}
		if r.Fenced() {
			f.fenced++
		}
	}
	return f
}

func (c *Core) registerRaft(m metrics) {
	var last cachedValue[raftStats]
	of := func(value func(raftStats) float64) func() float64 {
		return func() float64 { return value(last.get(c.env.Clock, healthAge, c.raftStats)) }
	}
	m.gauge("metadata_index", "Raft index up to which this node has applied the cluster's metadata. A node that "+
		"stays behind the others has a problem.", func() float64 { return float64(c.metadata.Image().Index) })
	m.gauge("metadata_led", "1 if this node is the metadata leader (the active controller).", of(func(f raftStats) float64 { return float64(f.metadata) }))
	m.gauge("metadata_leader_known",
		"1 if this node knows the metadata leader. 0 on all nodes means that the metadata quorum is lost.",
		of(func(f raftStats) float64 { return float64(f.leaderKnown) }))
	m.gauge("partitions_led", "Partitions that this node leads and serves. Compare across nodes to find leader imbalance.",
		of(func(f raftStats) float64 { return float64(f.led) }))
	m.counter("leaderships_taken_total", "Leader elections won by replicas on this node.", func() float64 { return float64(c.raft.LeadershipsTaken()) })
	for why := range leadership.Reasons {
		metrics{m.reg, "raft", prometheus.Labels{"reason": why.String()}}.counter("leader_changes_total",
			"Leader changes to replicas on this node, by reason.", func() float64 { return float64(c.raft.LeaderChanges(why)) })
	}
	m.gauge("raft_replicas_asleep",
		"Quiesced replicas on this node. Their Raft groups have been idle for a second and use no CPU.",
		func() float64 { return float64(c.raft.Asleep()) })
	m.counter("standstill_seconds_total",
		"Time for which the process was paused or starved of CPU. Only pauses of at least half an election timeout count.",
		func() float64 { return c.raft.PausedTime().Seconds() })
	m.gauge("raft_terms", "Sum of the raft terms of all replicas here: it grows with every election, won or not.",
		of(func(f raftStats) float64 { return float64(f.terms) }))
	m.gauge("replicas_fenced", "Replicas fenced after corruption or an invariant violation. They do not participate in Raft.",
		of(func(f raftStats) float64 { return float64(f.fenced) }))
}

func (c *Core) registerPartitions(m metrics, health func() gossip.Health) {
	m.gauge("partitions", "Partition replicas on this node. Compare across nodes to find replica imbalance.",
		func() float64 { return float64(len(c.partitions.Partitions())) })
	m.gauge("partitions_most", "Maximum partition replicas that this node has memory for. New topics beyond it are rejected.",
		func() float64 { return float64(c.cfg.ReplicaCapacity()) })
	m.gauge("partitions_leaderless", "Offline partitions, which have no available leader. Each node reports its view of the whole cluster.",
		func() float64 { return float64(health().Leaderless) })
	m.gauge("partitions_under_replicated", "Under-replicated partitions that this node leads. Sum over all nodes for the cluster total.",
		func() float64 { return float64(health().UnderReplicatedHere) })
	m.gauge("partitions_moving", "Partitions in the cluster with a reassignment or replica replacement in progress.", func() float64 {
		n := 0
		for _, ref := range c.metadata.Image().Groups.All() {
			if ref.Partition.Change != nil {
				n++
			}
		}
		return float64(n)
	})
	producers := func(value func(partition.Producers) int64) func() float64 {
		return func() float64 { return float64(value(c.partitions.Producers())) }
	}
	m.gauge("log_buffered_bytes", "Memory for records that are in the write-ahead log and in no segment yet.",
		func() float64 { return float64(c.buffered()) })
	m.gauge("producers", "Idempotent producers tracked by the partitions on this node.", producers(func(p partition.Producers) int64 { return p.Known }))
	m.gauge("producers_memory_bytes", "Approximate memory for the state of idempotent producers.",
		producers(func(p partition.Producers) int64 { return p.Bytes }))
	m.gauge("producers_memory_limit_bytes", "Memory limit for idempotent producer state, at which new producers are rejected.",
		producers(func(p partition.Producers) int64 { return p.Limit }))
	m.counter("producers_expired_total", "Idempotent producers expired after producer.id.expiration.ms.",
		producers(func(p partition.Producers) int64 { return p.Forgotten }))
	m.counter("producers_refused_total", "Batches from new idempotent producers rejected because of the memory limit.",
		producers(func(p partition.Producers) int64 { return p.Refused }))
}

func (c *Core) registerDisk(m metrics) {
	m.gauge("disk_writable", "0 while writes are rejected because the disk is full; otherwise 1.", func() float64 { return truth(c.space.Writable() == nil) })
	space := func(pick func(total, free uint64) uint64) func() float64 {
		return func() float64 {
			total, free, err := dataDir{c.env.FS, c.cfg.DataDir}.Space()
			if err != nil {
				return math.NaN()
			}
			return float64(pick(total, free))
		}
	}
	m.gauge("disk_free_bytes", "Free disk space for the data directory or topics/, whichever is less.", space(func(_, free uint64) uint64 { return free }))
	m.gauge("disk_size_bytes", "Size of the disk that chronik_disk_free_bytes describes.", space(func(total, _ uint64) uint64 { return total }))
	m.gauge("log_stall_seconds", "Age of the oldest in-flight write to the write-ahead log. Above 1 the disk is slow or failing.",
		func() float64 { return c.env.WAL.Stalled().Seconds() })
	m.gauge("log_bytes", "Size of the write-ahead log.", func() float64 { return float64(c.env.WAL.Stats().Bytes) })
	m.counter("log_syncs_total", "Syncs of the write-ahead log since startup.",
		func() float64 { return float64(c.env.WAL.Stats().Syncs) })
}

// registerDamage registers the metrics of the scrubber, and of corruption found and repaired.
func (c *Core) registerDamage(m metrics) {
	scrubbed := func(value func(scrub.Stats) int64) func() float64 {
		return func() float64 { return float64(value(c.scrubber.Stats())) }
	}
	var last cachedValue[partition.Health]
	health := func(value func(partition.Health) int64) func() float64 {
		return func() float64 { return float64(value(last.get(c.env.Clock, healthAge, c.partitions.Health))) }
	}
	m.counter("scrub_bytes_total", "Bytes read back from the disk and checked.", scrubbed(func(s scrub.Stats) int64 { return s.Bytes }))
	m.counter("scrub_passes_total", "Completed scrub passes over all data on the disk.", scrubbed(func(s scrub.Stats) int64 { return s.Passes }))
	m.gauge("scrub_last_pass_timestamp_seconds", "Completion time of the last scrub pass; 0 if there was none.",
		scrubbed(func(s scrub.Stats) int64 { return s.LastPass }))
	m.gauge("scrub_progress_ratio", "Completed fraction of the current scrub pass.", func() float64 {
		s := c.scrubber.Stats()
		return min(1, float64(s.Pass)/float64(max(s.Size, 1)))
	})
	m.counter("scrub_log_damage_total", "Corrupt locations found in the write-ahead log.", scrubbed(func(s scrub.Stats) int64 { return s.LogHits }))
	m.counter("damage_found_total", "Segments found corrupt or missing.", health(func(h partition.Health) int64 { return h.Found }))
	m.counter("damage_segments_rebuilt_total", "Segments rebuilt to repair corruption.", health(func(h partition.Health) int64 { return h.Repaired }))
	m.counter("damage_fetched_bytes_total", "Bytes fetched from other replicas to repair corrupt records.",
		health(func(h partition.Health) int64 { return h.Fetched }))
	m.gauge("damaged_partitions", "Partitions with records that can't be read on this node now.",
		health(func(h partition.Health) int64 { return int64(h.Damaged) }))
	m.gauge("damaged_ranges", "Segments with records that can't be read on this node now.", health(func(h partition.Health) int64 { return int64(h.Ranges) }))
	m.gauge("diverged_partitions", "Partitions with records that differ from the other replicas'.",
		health(func(h partition.Health) int64 { return int64(h.Diverged) }))
	m.counter("divergence_compared_total", "Checksums compared with other replicas.", health(func(h partition.Health) int64 { return h.Compared }))
	m.counter("divergence_unequal_total", "Checksum mismatches with other replicas, which indicate replica divergence.",
		health(func(h partition.Health) int64 { return h.Unequal }))
}

func (c *Core) registerCleaner(m metrics) {
	stat := func(value func(cleaner.Stats) float64) func() float64 {
		return func() float64 { return value(c.cleaner.Stats()) }
	}
	m.counter("passes_total", "Completed log compactions.", stat(func(s cleaner.Stats) float64 { return float64(s.Passes) }))
	m.counter("failures_total", "Failed log compactions. They are retried, and the server log has the cause.",
		stat(func(s cleaner.Stats) float64 { return float64(s.Failed) }))
	m.counter("read_bytes_total", "Bytes that compaction has read.", stat(func(s cleaner.Stats) float64 { return float64(s.Read) }))
	m.counter("written_bytes_total", "Bytes that compaction has written.", stat(func(s cleaner.Stats) float64 { return float64(s.Written) }))
	m.counter("reclaimed_bytes_total", "Bytes reclaimed by compaction.", stat(func(s cleaner.Stats) float64 { return float64(s.Reclaimed) }))
	m.counter("records_removed_total", "Records that compaction has removed, tombstones among them.",
		stat(func(s cleaner.Stats) float64 { return float64(s.Records) }))
	m.counter("tombstones_removed_total", "Tombstones that compaction has removed after delete.retention.ms.",
		stat(func(s cleaner.Stats) float64 { return float64(s.Tombstones) }))
	m.counter("opaque_batches_total",
		"Batches that compaction leaves as they are because their records can't be read; each pass counts them again.",
		stat(func(s cleaner.Stats) float64 { return float64(s.Opaque) }))
	m.gauge("due_partitions", "Partitions whose logs were due for compaction at the last check.", stat(func(s cleaner.Stats) float64 { return float64(s.Due) }))
	m.gauge("max_dirty_ratio", "The largest dirty ratio of any compacted log at the last check.", stat(func(s cleaner.Stats) float64 { return s.Dirtiest }))
	m.gauge("map_bytes", "Current memory use of the log cleaner's offset map.", stat(func(s cleaner.Stats) float64 { return float64(s.MapBytes) }))
	m.gauge("map_keys", "Keys that were in the map in the last pass.", stat(func(s cleaner.Stats) float64 { return float64(s.Keys) }))
	m.gauge("last_pass_seconds", "How long the last pass over a partition took.", stat(func(s cleaner.Stats) float64 { return s.LastPass.Seconds() }))
}

func (c *Core) registerThrottle(reg prometheus.Registerer) {
	t := c.throttle
	for side, limits := range map[string][2]*throttle.Limit{"leader": {t.Leader, t.MovesOut}, "follower": {t.Follower, t.MovesIn}} {
		listed, moves := limits[0], limits[1]
		m := metrics{reg, "replication_throttled", prometheus.Labels{"side": side}}
		m.counter("bytes_total", "Throttled replication bytes that this node has sent as leader or received as follower.", func() float64 {
			ofListed, _ := listed.Spent()
			ofMoves, _ := moves.Spent()
			return float64(ofListed + ofMoves)
		})
		m.counter("wait_seconds_total", "Time for which the replication throttle has delayed replicas that are catching up.", func() float64 {
			_, ofListed := listed.Spent()
			_, ofMoves := moves.Spent()
			return (ofListed + ofMoves).Seconds()
		})
	}
}
