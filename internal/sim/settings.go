package sim

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/sim/clients"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// settings are the configuration of a run, which the seed decides, so that the same operations are
// tested under many of them.
type settings struct {
	nodes  int
	topics []int // the partition count of each permanent topic
	// compacted is the cleanup.policy of each permanent topic, "" for delete. The next fields are
	// about those that are compacted.
	compacted    []string
	keys         int           // distinct keys in each compacted partition
	keptSegment  int64         // segment.bytes of compacted topics
	minLag       time.Duration // min.compaction.lag.ms
	maxLag       time.Duration // max.compaction.lag.ms, 0: none
	replication  int16
	tick         time.Duration // Raft's tick interval
	beat         int           // ticks between a leader's heartbeats
	walFile      int64
	walCache     int64
	shards       int
	maxEntry     int
	maxUnapplied int64
	maxInflight  uint64
	backlog      int64
	metaEntries  int           // entries between checkpoints of the metadata
	scrub        time.Duration // the interval between scans of a disk for corruption
	cleaning     time.Duration // the interval between rounds of the log cleaner
	cleanerMap   int           // the size of the log cleaner's offset map, in bytes
	dirtyRatio   float64
	tombstones   time.Duration // delete.retention.ms
	segment      segment.Config
	limits       partition.Limits
	syncTime     time.Duration // the longest a write of the log takes
	stepTime     time.Duration // the longest that a step of any other worker takes
	netDelay     time.Duration
	producers    int
	consumers    int     // consumers per partition
	idempotent   float64 // the fraction of producers that are idempotent
	valueBytes   int
	pace         time.Duration // a producer's longest pause
	deletes      bool          // records are deleted
	admin        bool          // topics are created, reconfigured and deleted
	chaos        time.Duration // how long faults are injected
	calm         time.Duration // how long producers continue after healing, to test the healed cluster under load
	groups       int           // the number of consumer groups
	members      int           // members per group
	session      time.Duration
	rebalance    time.Duration // the rebalance timeout
	joinDelay    time.Duration // group.initial.rebalance.delay.ms
	offsetParts  int           // partitions of __consumer_offsets
	patience     time.Duration // how long clients wait for an answer
	protocols    string        // the group protocol: "classic", "consumer", or "mixed" for members of both
	retention    time.Duration // offsets.retention.minutes, though not in minutes
	keepers      int           // clients that commit offsets for short-lived groups without members
	static       bool          // some members by the classic protocol are static (KIP-345)
	produceBytes int           // bytes in flight to a partition above which producers' connections wait
	walLimits    wal.Limits
	// extent is the throughput of a partition, in bytes per second, from which the write-ahead log writes the
	// partition's records only once (wal.Options.ExtentBytes).
	extent   int64
	closed   time.Duration // the maximum age of the metadata used to enforce ACLs; 0 disables ACLs
	balanced bool          // the cluster balances replicas and leaders automatically
	busy     bool          // producers are faster than the disks; see makeBusy
	racks    bool          // each node is in a rack of its own, from which consumers may read
	// sharedRacks has the rack of each node, by id - 1. It is nil unless nodes share racks.
	sharedRacks  []string
	voterAbsence time.Duration // controller.Config.VoterAbsence
	transactional
}

const ms = time.Millisecond

func drawSettings(r *rand.Rand) settings {
	s := settings{
		nodes:        engine.Pick(r, 1, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5, 7),
		tick:         engine.Pick(r, 20*ms, 20*ms, 50*ms, 100*ms),
		beat:         engine.Pick(r, 1, 2, 3),
		walFile:      engine.Pick[int64](r, 64<<10, 64<<10, 128<<10),
		walCache:     engine.Pick[int64](r, 96<<10, 256<<10),
		shards:       engine.Pick(r, 1, 2, 1, 2, 3, 4, 7, 16),
		maxEntry:     engine.Pick(r, 2<<10, 16<<10, 1<<20),
		maxUnapplied: engine.Pick[int64](r, 8<<10, 64<<10, 1<<20),
		maxInflight:  engine.Pick[uint64](r, 8<<10, 64<<10, 1<<20),
		backlog:      engine.Pick[int64](r, 16<<10, 1<<20),
		metaEntries:  engine.Pick(r, 3, 20, 1000),
		scrub:        engine.Pick[time.Duration](r, 1, 5, 60) * time.Second,
		segment: segment.Config{
			SegmentBytes: engine.Pick[int64](r, 8<<10, 32<<10, 64<<10),
			SegmentAge:   engine.Pick(r, 500*ms, time.Hour), RetentionBytes: -1, RetentionAge: -1,
		},
		limits: partition.Limits{
			FlushInterval: engine.Pick(r, 100*ms, 400*ms, 2*time.Second),
			FlushBytes:    engine.Pick[int64](r, 8<<10, 64<<10), MaintenanceInterval: 500 * ms, TrimDelay: 2 * time.Second,
			DeltaBytesPerSecond: engine.Pick[int64](r, 1<<20, 16<<20), DeltaChunkBytes: engine.Pick(r, 1<<10, 8<<10),
			Staging: 1 + r.IntN(2), StageTimeout: 2 * time.Second, PinBytes: engine.Pick[int64](r, 8<<10, 1<<20),
		},
		syncTime:   engine.Pick[time.Duration](r, 1, 4, 15) * ms,
		stepTime:   engine.Pick[time.Duration](r, 0, 1, 5) * ms,
		netDelay:   engine.Pick[time.Duration](r, 1, 3, 12) * ms,
		producers:  3 + r.IntN(4),
		consumers:  1 + r.IntN(2),
		idempotent: engine.Pick(r, 0.5, 0.8, 1),
		valueBytes: engine.Pick(r, 100, 600, 2000),
		pace:       engine.Pick[time.Duration](r, 20, 50, 100) * ms,
		deletes:    r.IntN(3) > 0,
		admin:      r.IntN(3) > 0,
		chaos:      time.Duration(5+r.IntN(8)) * time.Second,
		calm:       2 * time.Second,
	}
	s.limits.ActiveProducers = []int{1, 2, 4, 0}[s.producers%4] // The state of further producers is archived.
	s.limits.Seals = []index.Geometry{{BlockBytes: 1, PageEntries: 4}, {BlockBytes: 2 << 10, PageEntries: 2}, index.Standard}[s.beat%3]
	s.limits.PieceBytes = []int64{16 << 10, 64 << 10, 256 << 10}[(s.shards+s.producers)%3]
	s.limits.BufferBytes = []int64{8 << 10, 1 << 20}[s.consumers%2]
	s.limits.QuietProducers = max(1, s.limits.ActiveProducers/2)
	s.cleaning, s.cleanerMap = engine.Pick[time.Duration](r, 100, 500, 2000)*ms, engine.Pick(r, 1<<10, 64<<10)
	s.dirtyRatio, s.tombstones = engine.Pick(r, 0.01, 0.3), engine.Pick(r, 0, 500*ms, time.Hour)
	for range 1 + r.IntN(2) {
		s.topics, s.compacted = append(s.topics, 1+r.IntN(3)), append(s.compacted, "")
	}
	if r.IntN(2) == 0 {
		s.compacted[len(s.topics)-1] = engine.Pick(r, "compact", "compact", "compact,delete")
	}
	s.keys, s.keptSegment = engine.Pick(r, 2, 6, 30), engine.Pick[int64](r, 2<<10, 8<<10)
	s.minLag, s.maxLag = engine.Pick(r, 0, 0, 400*ms), engine.Pick(r, 0, 0, 500*ms)
	s.replication = int16(min(s.nodes, engine.Pick(r, 3, 3, 3, 5)))
	if s.replication == 2 {
		s.replication = int16(1 + r.IntN(2))
	}
	if r.IntN(4) == 0 {
		s.segment.RetentionBytes = 48 << 10
	}
	s.groups, s.members, s.offsetParts = engine.Pick(r, 0, 1, 1, 1, 2), 1+r.IntN(4), 1+r.IntN(2)
	s.session = engine.Pick[time.Duration](r, 1, 2, 6) * time.Second
	s.rebalance = s.session + engine.Pick[time.Duration](r, 0, 3)*time.Second // so that members hear of a rebalance in time by their heartbeats
	s.joinDelay = engine.Pick(r, 0, 300*ms)
	s.patience = clients.RequestTimeout
	s.protocols = engine.Pick(r, "classic", "classic", "consumer", "consumer", "mixed", "mixed")
	s.retention, s.keepers = engine.Pick(r, 1500*ms, 4*time.Second, 7*24*time.Hour), engine.Pick(r, 0, 1, 1)
	s.static = r.IntN(3) > 0
	s.produceBytes = engine.Pick(r, 4<<10, 32<<10, 1<<20)
	if r.IntN(10) == 0 {
		s.makeBusy()
	}
	s.extent = engine.Pick[int64](r, 1, 1, 10<<10, math.MaxInt64)
	s.limits.ExtentSegment = 1
	if r.IntN(2) == 0 {
		s.walLimits = smallLimits(r)
	}
	return s
}

// smallLimits returns limits of the write-ahead log that a run reaches often.
func smallLimits(r *rand.Rand) wal.Limits {
	return wal.Limits{
		CommitExtents: 1, CommitBytes: 4 << 10,
		BlockBytes: engine.Pick[int64](r, 1, 4<<10, 32<<10), DirBytes: engine.Pick(r, 1, 400, 4000),
		ExtentHistory: engine.Pick[int64](r, 1, 32<<10), History: engine.Pick[uint64](r, 4, 64),
		SmallCarry: engine.Pick[int64](r, 2<<10, 32<<10), CarryBytes: engine.Pick[int64](r, 4<<10, 64<<10), CarryCount: engine.Pick(r, 1, 8),
		CacheTicket: engine.Pick[int64](r, 1, 8<<10), CacheSteps: engine.Pick(r, 2, 16), CacheStale: 16,
		ReadLeast: 4 << 10, ReadMost: engine.Pick[int64](r, 8<<10, 64<<10),
	}
}

// benchSettings are the settings of the benchmark: three nodes with the timing of a server, eight
// partitions, and a steady load.
func benchSettings() settings {
	s := drawSettings(rand.New(rand.NewPCG(1, 1)))
	s.nodes, s.topics, s.compacted, s.replication, s.busy, s.produceBytes = 3, []int{8}, []string{""}, 3, false, 1<<20
	s.patience = clients.RequestTimeout
	s.tick, s.beat = 100*ms, 3
	s.walFile, s.walCache, s.maxEntry, s.backlog = 128<<10, 256<<10, 1<<20, 1<<20
	s.maxUnapplied, s.maxInflight, s.shards = 1<<20, 1<<20, 2
	s.segment.SegmentBytes, s.segment.SegmentAge, s.segment.RetentionBytes = 64<<10, time.Hour, 48<<10
	s.limits.FlushInterval, s.limits.FlushBytes, s.limits.MaintenanceInterval = 2*time.Second, 64<<10, 5*time.Second
	s.scrub, s.cleaning = time.Hour, 15*time.Second
	s.syncTime, s.stepTime, s.netDelay = 4*ms, 0, 3*ms
	s.producers, s.consumers, s.idempotent, s.valueBytes = 8, 1, 1, 600
	s.pace, s.deletes, s.admin = 2*time.Second, false, false
	s.chaos, s.groups, s.keepers = time.Minute, 0, 0
	return s
}

// powerSettings are the settings of Options.Power. Such clusters recover fast and hold little, so
// that the power can fail often.
func powerSettings(r *rand.Rand) settings {
	s := drawSettings(r)
	s.nodes, s.replication = engine.Pick(r, 1, 3, 3, 3, 3, 5), 3
	if s.nodes == 1 {
		s.replication = 1
	}
	s.topics, s.compacted = []int{1 + r.IntN(2)}, []string{engine.Pick(r, "", "", "compact")}
	s.tick, s.syncTime, s.stepTime, s.netDelay = engine.Pick(r, 10*ms, 20*ms), engine.Pick(r, ms, 4*ms), engine.Pick(r, 0, 0, ms), engine.Pick(r, ms, 3*ms)
	s.walFile, s.scrub, s.segment.SegmentBytes = 64<<10, engine.Pick(r, time.Second, time.Minute, time.Minute), engine.Pick[int64](r, 8<<10, 8<<10, 32<<10)
	s.producers, s.consumers, s.valueBytes, s.pace = 2+r.IntN(2), 1, engine.Pick(r, 50, 100, 300), engine.Pick(r, 50*ms, 100*ms)
	s.segment.RetentionBytes = engine.Pick[int64](r, -1, 32<<10) // everything is read after every power cut
	s.limits.FlushInterval, s.limits.MaintenanceInterval = engine.Pick(r, 50*ms, 100*ms, 400*ms), engine.Pick(r, 100*ms, 500*ms)
	s.deletes, s.admin, s.groups = r.IntN(3) == 0, r.IntN(4) == 0, engine.Pick(r, 0, 0, 0, 0, 1)
	s.patience, s.busy = 300*ms, false
	return s
}

// makeBusy changes settings to those of a busy run, which has no faults but slow disks and
// transfers of leadership.
func (s *settings) makeBusy() {
	s.busy, s.patience = true, time.Minute
	s.syncTime, s.produceBytes = 15*ms, min(s.produceBytes, 32<<10)
}
