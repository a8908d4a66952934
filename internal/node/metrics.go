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

// truth is 1 for true.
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
			"Connections of "+who+" refused, by reason.", func() float64 { return float64(l.Refused(reason)) })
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
	c.registerTransactions(m)
	c.registerTopics(reg)
	c.registerGroups(reg)
	c.registerHealth(reg)
	c.registerClock(reg)
	c.registerShares(reg)
	c.registerBucket(reg)
	c.registerLinks(reg)
}

// registerTransactions registers the metrics of the transactional ids that this node coordinates.
func (c *Core) registerTransactions(m metrics) {
	of := func(value func(txn.Stats) float64) func() float64 {
		return func() float64 { return value(c.transactions.Stats()) }
	}
	m.gauge("transactions_open", "Transactions that have not ended yet, of the transactional ids coordinated here. Readers of committed records wait for the oldest.", of(func(s txn.Stats) float64 { return float64(s.Open) }))
	m.gauge("transactions_oldest_seconds", "How long the oldest transaction has been open, of the transactional ids coordinated here.", of(func(s txn.Stats) float64 { return s.Oldest.Seconds() }))
	m.counter("transactions_committed_total", "Transactions committed.", of(func(s txn.Stats) float64 { return float64(s.Committed) }))
	m.counter("transactions_aborted_total", "Transactions aborted.", of(func(s txn.Stats) float64 { return float64(s.Aborted) }))
	m.counter("transactions_timed_out_total", "Transactions aborted because they were open for longer than their timeout.", of(func(s txn.Stats) float64 { return float64(s.TimedOut) }))
	m.counter("transactions_seconds_total", "Time that all transactions have taken, from the first partition to the last marker.", of(func(s txn.Stats) float64 { return s.Lasted.Seconds() }))
}

// raftFigures are the sums over this node's replicas of Raft groups.
type raftFigures struct {
	terms                 uint64
	led, metadata, fenced int // metadata is 1 if this node leads the metadata
	leaderKnown           int // 1 if some node leads the metadata, as far as this one knows
}

func (c *Core) raftFigures() (f raftFigures) {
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
	var last remembered[raftFigures]
	of := func(value func(raftFigures) float64) func() float64 {
		return func() float64 { return value(last.get(c.env.Clock, healthAge, c.raftFigures)) }
	}
	m.gauge("metadata_index", "Raft index up to which this node has applied the cluster's metadata. A node that stays behind the others has a problem.", func() float64 { return float64(c.metadata.Image().Index) })
	m.gauge("metadata_led", "1 if this node leads the cluster's metadata.", of(func(f raftFigures) float64 { return float64(f.metadata) }))
	m.gauge("metadata_leader_known", "1 if this node knows the leader of the cluster's metadata. 0 on all nodes: no majority of the voters is there.", of(func(f raftFigures) float64 { return float64(f.leaderKnown) }))
	m.gauge("partitions_led", "Partitions that this node leads and serves. Compare the nodes.", of(func(f raftFigures) float64 { return float64(f.led) }))
	m.counter("leaderships_taken_total", "How often a replica here has become the leader of its group.", func() float64 { return float64(c.raft.LeadershipsTaken()) })
	m.gauge("raft_replicas_asleep", "Replicas here whose Raft group has had nothing to do for a second, and costs no CPU time.", func() float64 { return float64(c.raft.Asleep()) })
	m.counter("standstill_seconds_total",
		"Time in which the process was paused or got no CPU time, half an election timeout or more at a time.",
		func() float64 { return c.raft.StoodStill().Seconds() })
	m.gauge("raft_terms", "Sum of the raft terms of all replicas here: it grows with every election, won or not.", of(func(f raftFigures) float64 { return float64(f.terms) }))
	m.gauge("replicas_fenced", "Replicas stopped after damage or a violated invariant. They take no part.", of(func(f raftFigures) float64 { return float64(f.fenced) }))
}

func (c *Core) registerPartitions(m metrics, health func() gossip.Health) {
	m.gauge("partitions", "Partition replicas on this node. Compare the nodes.", func() float64 { return float64(len(c.partitions.Partitions())) })
	m.gauge("partitions_most", "Partition replicas that this node has memory for. Topics beyond it are refused.", func() float64 { return float64(c.cfg.Room()) })
	m.gauge("partitions_leaderless", "Partitions of the cluster without a leader that clients can be sent to, as this node sees them: each node counts all of them.",
		func() float64 { return float64(health().Leaderless) })
	m.gauge("partitions_under_replicated", "Partitions that this node leads and that lack a replica in sync. The sum over all nodes is that of the cluster.",
		func() float64 { return float64(health().UnderReplicatedHere) })
	m.gauge("partitions_moving", "Partitions of the cluster whose replicas are being changed.", func() float64 {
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
	m.gauge("producers", "Idempotent producers that the partitions here remember.", producers(func(p partition.Producers) int64 { return p.Known }))
	m.gauge("producers_memory_bytes", "Approximate memory for the state of idempotent producers.", producers(func(p partition.Producers) int64 { return p.Bytes }))
	m.gauge("producers_memory_limit_bytes", "Memory for the state of idempotent producers at which new ones are refused.", producers(func(p partition.Producers) int64 { return p.Limit }))
	m.counter("producers_expired_total", "Idempotent producers forgotten after producer.id.expiration.ms.", producers(func(p partition.Producers) int64 { return p.Forgotten }))
	m.counter("producers_refused_total", "Batches of new idempotent producers refused for want of memory.", producers(func(p partition.Producers) int64 { return p.Refused }))
}

func (c *Core) registerDisk(m metrics) {
	m.gauge("disk_writable", "1 unless writes are refused for lack of space.", func() float64 { return truth(c.space.Writable() == nil) })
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
	m.gauge("log_stall_seconds", "Age of the oldest write of the write-ahead log under way. Above 1 the disk is slow or sick.", func() float64 { return c.env.WAL.Stalled().Seconds() })
	m.gauge("log_bytes", "Size of the write-ahead log.", func() float64 { return float64(c.env.WAL.Stats().Bytes) })
	syncs := func() float64 { return float64(c.env.WAL.Stats().Syncs) }
	m.counter("log_syncs_total", "Durable writes of the write-ahead log since start.", syncs)
	m.gauge("log_syncs", "The same as chronik_log_syncs_total, by its earlier name.", syncs)
}

// registerDamage registers the metrics of the scrubber, and of damage found and repaired.
func (c *Core) registerDamage(m metrics) {
	scrubbed := func(value func(scrub.Stats) int64) func() float64 {
		return func() float64 { return float64(value(c.scrubber.Stats())) }
	}
	var last remembered[partition.Health]
	health := func(value func(partition.Health) int64) func() float64 {
		return func() float64 { return float64(value(last.get(c.env.Clock, healthAge, c.partitions.Health))) }
	}
	m.counter("scrub_bytes_total", "Bytes read back from the disk and checked.", scrubbed(func(s scrub.Stats) int64 { return s.Bytes }))
	m.counter("scrub_passes_total", "Passes completed over everything on the disk.", scrubbed(func(s scrub.Stats) int64 { return s.Passes }))
	m.gauge("scrub_last_pass_timestamp_seconds", "When the last pass was completed; 0 if none was.", scrubbed(func(s scrub.Stats) int64 { return s.LastPass }))
	m.gauge("scrub_progress_ratio", "The part of the pass under way that has been read.", func() float64 {
		s := c.scrubber.Stats()
		return min(1, float64(s.Pass)/float64(max(s.Size, 1)))
	})
	m.counter("scrub_log_damage_total", "Places in the write-ahead log that were found damaged.", scrubbed(func(s scrub.Stats) int64 { return s.LogHits }))
	m.counter("damage_found_total", "Segments that were found damaged or missing.", health(func(h partition.Health) int64 { return h.Found }))
	m.counter("damage_segments_rebuilt_total", "Segments written again because of damage.", health(func(h partition.Health) int64 { return h.Repaired }))
	m.counter("damage_fetched_bytes_total", "Bytes that other replicas sent for damaged records.", health(func(h partition.Health) int64 { return h.Fetched }))
	m.gauge("damaged_partitions", "Partitions with records that can't be read on this node now.", health(func(h partition.Health) int64 { return int64(h.Damaged) }))
	m.gauge("damaged_ranges", "Segments with records that can't be read on this node now.", health(func(h partition.Health) int64 { return int64(h.Ranges) }))
	m.gauge("diverged_partitions", "Partitions with records that differ from the other replicas'.", health(func(h partition.Health) int64 { return int64(h.Diverged) }))
	m.counter("divergence_compared_total", "Checksums compared with other replicas.", health(func(h partition.Health) int64 { return h.Compared }))
	m.counter("divergence_unequal_total", "Checksums compared with other replicas that differed: replicas have differed.", health(func(h partition.Health) int64 { return h.Unequal }))
}

func (c *Core) registerCleaner(m metrics) {
	stat := func(value func(cleaner.Stats) float64) func() float64 {
		return func() float64 { return value(c.cleaner.Stats()) }
	}
	m.counter("passes_total", "Compactions of a partition's log that were completed.", stat(func(s cleaner.Stats) float64 { return float64(s.Passes) }))
	m.counter("failures_total", "Compactions that failed, and are tried again. The log says why.", stat(func(s cleaner.Stats) float64 { return float64(s.Failed) }))
	m.counter("read_bytes_total", "Bytes that compaction has read.", stat(func(s cleaner.Stats) float64 { return float64(s.Read) }))
	m.counter("written_bytes_total", "Bytes that compaction has written.", stat(func(s cleaner.Stats) float64 { return float64(s.Written) }))
	m.counter("reclaimed_bytes_total", "Bytes by which logs became smaller.", stat(func(s cleaner.Stats) float64 { return float64(s.Reclaimed) }))
	m.counter("records_removed_total", "Records that compaction has removed, tombstones among them.", stat(func(s cleaner.Stats) float64 { return float64(s.Records) }))
	m.counter("tombstones_removed_total", "Tombstones that compaction has removed after delete.retention.ms.", stat(func(s cleaner.Stats) float64 { return float64(s.Tombstones) }))
	m.counter("opaque_batches_total", "Batches that compaction leaves as they are because their records can't be read; each pass counts them again.", stat(func(s cleaner.Stats) float64 { return float64(s.Opaque) }))
	m.gauge("due_partitions", "Partitions whose logs were due for compaction at the last check.", stat(func(s cleaner.Stats) float64 { return float64(s.Due) }))
	m.gauge("max_dirty_ratio", "The largest dirty ratio of any compacted log at the last check.", stat(func(s cleaner.Stats) float64 { return s.Dirtiest }))
	m.gauge("map_bytes", "Memory that the map of keys takes now.", stat(func(s cleaner.Stats) float64 { return float64(s.MapBytes) }))
	m.gauge("map_keys", "Keys that were in the map in the last pass.", stat(func(s cleaner.Stats) float64 { return float64(s.Keys) }))
	m.gauge("last_pass_seconds", "How long the last pass over a partition took.", stat(func(s cleaner.Stats) float64 { return s.LastPass.Seconds() }))
}

func (c *Core) registerThrottle(reg prometheus.Registerer) {
	for side, l := range map[string]*throttle.Limit{"leader": c.throttle.Leader, "follower": c.throttle.Follower} {
		m := metrics{reg, "replication_throttled", prometheus.Labels{"side": side}}
		m.counter("bytes_total", "Bytes for replicas that catch up of throttled partitions: sent by this node as leader, or received as follower.", func() float64 {
			bytes, _ := l.Spent()
			return float64(bytes)
		})
		m.counter("wait_seconds_total", "For how long replicas that catch up waited for the throttle.", func() float64 {
			_, waited := l.Spent()
			return waited.Seconds()
		})
	}
}
