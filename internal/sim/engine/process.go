package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/coord"
	"github.com/chronik-go/chronik/internal/coord/group"
	nodepkg "github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// This file opens a node in a process, and makes actors of the node's workers.

// open starts the process as a server starts, beginning with its data directory.
func (p *Process) open() error {
	n, w := p.Node, p.Node.w
	clk := machineClock{p}
	logger := slog.New(&logHandler{p: p})
	fatal := func(err error) {
		if p.fatal == nil && !p.Dead {
			p.fatal = err
			w.Log("node %d must stop: %v", n.ID, err)
		}
	}
	identity, err := bootstrap.Open(bootstrap.OpenOptions{FS: p.fs, Dir: dataDir, Node: n.ID, Ignore: []string{"wal"}, Rand: n.newUUID()})
	if err != nil {
		return err
	}
	if !identity.Member() {
		if identity, err = p.joinCluster(identity, logger); err != nil || p.Dead {
			return err
		}
	}
	p.identity = identity
	p.log, err = wal.Open(wal.Options{
		FS: p.fs, Dir: dataDir + "/wal", Clock: clk, Logger: logger, FileBytes: w.Config.WALFileBytes, Tag: 1 + uint64(n.ID),
		MaxBytes: 4 * w.Config.WALFileBytes, CacheBytes: w.Config.WALCacheBytes, ExtentBytes: w.Config.WALExtentBytes,
		ExpireAfter: w.Config.WALExpireAfter, Limits: w.Config.WALLimits, Checksum: record.Checksum, OnFatal: fatal,
		OnPinned: func(group, index uint64) {
			if p.Core != nil {
				p.Core.Pinned(group, index)
			}
		},
	})
	if err != nil {
		return fmt.Errorf("opening the log: %w", err)
	}
	if err := p.openMarks(logger); err != nil {
		return err
	}
	core, err := nodepkg.OpenCore(context.Background(), nodepkg.CoreConfig{
		Config: p.config(), Identity: *identity, FS: p.fs, Clock: clk, WAL: p.log, Peers: p, Logger: logger, Fail: fatal,
		Stores: nodepkg.Stores{Own: p.linkTo(w.Config.Store), Foreign: p.linkTo(w.Config.ForeignStore),
			Replication: p.linkTo(w.Config.ReplicationStore)},
		Tune: p.tuning(), Usage: p.usage, Invite: p.invite, Opened: func(c *nodepkg.Core) { p.Core = c },
		UnseenSyncLatency: p.slowSync,
	})
	if err != nil || p.Dead {
		return err
	}
	p.makeActors(core)
	core.Start()
	return nil
}

func (p *Process) config() *config.Node {
	c, w := config.Default(), p.Node.w
	c.NodeID, c.DataDir, c.AdminAddr = p.Node.ID, dataDir, ""
	for _, id := range p.Node.peers() {
		c.Peers = append(c.Peers, config.Peer{ID: id, Addr: raftAddr(id)})
	}
	// The directory is never read. Setting it declares that unauthenticated nodes can't join, which the cluster requires
	// before it enforces ACLs.
	c.CertsDir = "certs"
	c.RaftAddr, c.KafkaAddr = raftAddr(p.Node.ID), fmt.Sprintf("plaintext://%s:%d", Host(p.Node.ID), kafkaPort)
	c.AutoCreateTopics = false
	// The cluster enforces ACLs only if peers must use TLS. The simulated network has no untrusted hosts.
	c.PeerTLS = config.PeerTLSRequired
	w.Config.Configure(c)
	return c
}

// tuning returns the settings of Config.Tune, with hooks for the Observer, and with member ids that
// the seed decides.
func (p *Process) tuning() *nodepkg.Tuning {
	w := p.Node.w
	t := &nodepkg.Tuning{Reserve: ReserveBytes, Ballast: ballastBytes, StoreTimeout: StoreTimeout}
	w.Config.Tune(t)
	tuneGroups, tuneCoordinator := t.RaftGroups, t.Coordinator
	t.RaftGroups = func(c *multiraft.Config) {
		tuneGroups(c)
		observe := c.OnLeader
		c.OnLeader = func(r *multiraft.Replica, st multiraft.Status) {
			p.leader(r, st)
			observe(r, st)
		}
		fenced := c.OnFence
		c.OnFence = func(r *multiraft.Replica, err error) {
			p.fenced(r, err)
			fenced(r, err)
		}
	}
	t.Coordinator = func(c *group.Config) {
		tuneCoordinator(c)
		ids := 0
		c.NewID = func() string {
			ids++
			return fmt.Sprintf("%d.%d.%d", p.Node.ID, p.Node.boots, ids)
		}
		logs := c.Log
		c.Log = func(index int32) (coord.Log, bool) {
			l, ok := logs(index)
			if !ok {
				return nil, false
			}
			return w.observer.GroupLog(p, index, l), true
		}
	}
	return t
}

// fenced is called when a replica is fenced. The only valid reasons are disk corruption, and a data directory
// that was mounted again after its retirement.
func (p *Process) fenced(r *multiraft.Replica, err error) {
	w := p.Node.w
	switch {
	case p.Dead || p.fatal != nil: // A disk failure fences replicas before it stops the node.
	case p.identity != nil && slices.Contains(w.LatestImage().Retired, p.identity.Dir):
	case p.Node.FlippedBits > 0 && (errors.Is(err, multiraft.ErrFenced) || errors.Is(err, wal.ErrDamaged) || errors.Is(err, partition.ErrDamaged)):
		w.Counts["replicas fenced for damage"]++
	default:
		w.Fail("node %d fenced %s-%d: %v", p.Node.ID, r.Topic(), r.Partition(), err)
	}
}

// The space that a node keeps free on its disk.
const (
	ReserveBytes = 512 << 10
	ballastBytes = 64 << 10
)

// StallLog stops the writer of the write-ahead log for a while.
func (p *Process) StallLog(d time.Duration) { p.stall("log", d) }

// StallAppliers stops applying committed entries for a while.
func (p *Process) StallAppliers(d time.Duration) { p.stall("applier", d) }

func (p *Process) stall(actors string, d time.Duration) {
	for _, a := range p.actors {
		if strings.HasPrefix(a.name, actors) {
			a.restUntil = p.Node.w.Clock.Now().Add(d)
		}
	}
}

func (p *Process) makeActors(core *nodepkg.Core) {
	add := func(name string, disk bool, step func() bool, ready func() bool) {
		p.actors = append(p.actors, &actor{p: p, name: name, disk: disk, step: step, ready: ready})
	}
	s := core.Steps()
	for i, x := range s.Shards {
		add(fmt.Sprint("shard ", i), false, x.Step, x.Ready)
	}
	for i, x := range s.Appliers {
		add(fmt.Sprint("applier ", i), false, x.Step, x.Ready)
	}
	add("log", true, p.log.Step, p.log.Ready)
	add("log background", true, p.log.StepBackground, p.log.BackgroundReady)
	add("partitions", false, s.Partitions.Step, nil)
	for range 2 {
		add("partitions", true, s.Partitions.Step, nil)
	}
}
