package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/throttle"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/broker"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/service/backup"
	"github.com/chronik-go/chronik/internal/service/tier"
	"github.com/chronik-go/chronik/internal/storage/diskspace"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// Stores are the object stores of a node. Own is the store of --remote-url, and Foreign the store of --restore-from.
// Replication is that of --remote-replication-url. Each is nil if its flag is not set.
type Stores struct{ Own, Foreign, Replication objstore.Store }

func (n *Node) readOwnStore() (err error) {
	n.stores.Own, err = openStore("--remote-url", n.cfg.Remote.URL)
	return err
}

func (n *Node) readForeignStore() (err error) {
	n.stores.Foreign, err = openStore("--restore-from", n.cfg.Remote.RestoreFrom)
	return err
}

// openStore validates a flag's URL, which may be empty, and resolves the credentials. It sends no request,
// because a node must be able to start while object storage is unavailable.
func openStore(flag, url string) (objstore.Store, error) {
	if url == "" {
		return nil, nil
	}
	s, err := objstore.Open(url)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", flag, err)
	}
	return s, nil
}

// tiers holds the components that use object storage. It is nil on a node without object storage, and its
// methods accept a nil receiver.
type tiers struct {
	clients []*objstore.Client // one per store, with Stores.Own first
	caches  []*objformat.Cache
	tier    *tier.Service
	backups *backup.Service
	ready   chan struct{} // closed once the node is registered, and its cluster restored
}

// newTiers creates the object storage clients and caches, which must exist before the partitions open. The method
// open creates the remaining components.
func newTiers(c *Core) *tiers {
	if c.env.Stores.Own == nil {
		return nil
	}
	t := &tiers{ready: make(chan struct{})}
	rate := func(name string) *throttle.Limit {
		return throttle.NewLimit(func() int64 { return c.configs.number(name) })
	}
	up, down := rate(config.RemoteCopyRate), rate(config.RemoteFetchRate)
	stores := slices.DeleteFunc([]objstore.Store{c.env.Stores.Own, c.env.Stores.Foreign}, func(s objstore.Store) bool { return s == nil })
	uploads := uploadMemory(c.cfg)
	baseCache := (c.cfg.BaseSize(config.RemoteBudget) - uploads) / int64(len(stores))
	maxCache := (c.cfg.Limits.RemoteMemory - uploads) / int64(len(stores))
	for _, s := range stores {
		client := &objstore.Client{Store: s, Clock: c.env.Clock, Timeout: c.tune.StoreTimeout, Up: up, Down: down}
		t.clients = append(t.clients, client)

		cache := objformat.NewElasticCache(client, c.env.Clock, baseCache, maxCache)
		cache.Waits = c.env.Waits.Queue(waits.Downloads)
		t.caches = append(t.caches, cache)
	}
	return t
}

// uploadMemory returns the bytes for objects that are being uploaded. What the budget has grown with the machine is for
// downloads, because more concurrent uploads would compete with replication for the network.
func uploadMemory(cfg *config.Node) int64 { return cfg.BaseSize(config.RemoteBudget) / 2 }

// tightDisk is the free space that a disk needs on top of its reserve, as a multiple of the reserve. Below
// that, tiered topics delete the local segments that are already uploaded.
const tightDisk = 4

func (t *tiers) forPartitions(c *Core) *partition.Bucket {
	if t == nil {
		return nil
	}
	return &partition.Bucket{
		Cache:  t.caches[0],
		Usable: func() bool { return t.tier.BucketState().Err == nil },
		Tight: func() bool {
			return c.space.CheckCapacity(tightDisk*cmp.Or(c.tune.Reserve, diskspace.Reserve), false) != nil
		},
		Restored: func() {
			c.coordinator.Wake()
			c.Registry.Wake()
		},
		RestoredAt: func(raftGroup uint64, now int64) int64 { return c.metadata.Image().RestoredAt(raftGroup, now) },
	}
}

func (t *tiers) open(c *Core) {
	if t == nil {
		return
	}
	cfg := tier.Config{
		Node: c.cfg.ID(), Dir: c.env.Identity.Dir, Clock: c.env.Clock, Logger: c.log, Partitions: c.partitions, Cache: t.caches[0],
		Image: c.metadata.Image, Read: c.controller.Read, Peers: c.env.Peers, Proposals: c.raft,
		UploadInterval: func() time.Duration { return config.Milliseconds(c.configs.number(config.UploadInterval)) },
		Limits: tier.Limits{
			Memory: uploadMemory(c.cfg), Check: min(max(config.Milliseconds(c.configs.number(config.RemoteTaskInterval)), time.Second), time.Hour),
		},
	}
	if len(t.caches) > 1 {
		cfg.Foreign = t.caches[1]
	}
	t.tier = tier.New(tuned(c.tune.Tier, cfg))
	t.backups = backup.New(backup.Config{
		Tier: t.tier, Controller: c.controller, Settings: c.cfg.Remote, Live: c.view.Live, Number: c.configs.number, TrustsClock: c.timesync.Settled,
		EarlierGroups: c.earlierGroups,
		NeedsMode:     c.cfg.ExpectsACLs(),
		Leader: func(raftGroup uint64) int32 {
			node, _ := c.view.Leader(raftGroup)
			return node
		},
		Defaults: func() config.Layers { return layers(c.cfg, c.configs.static, c.metadata.Image()) },
	})
}

func (t *tiers) forBroker() broker.Backups {
	if t == nil {
		return nil
	}
	return t.backups
}

func (t *tiers) forRecovery() objstore.Store {
	if t == nil {
		return nil
	}
	return t.clients[0]
}

func (t *tiers) start(c *Core) {
	if t == nil {
		return
	}
	for _, run := range []func(context.Context){t.tier.Run, t.backups.Run} {
		c.tasks.Go(func() {
			if _, err := clock.Recv(c.env.Clock, c.ctx, t.ready); err == nil {
				run(c.ctx)
			}
		})
	}
}

// registered performs --restore, and then starts tiered storage and backups.
func (t *tiers) registered(ctx context.Context, c *Core) error {
	if t == nil {
		if c.metadata.Image().Bucket.Claimed {
			c.log.Error("the cluster uses object storage, but this node has none configured, so it can't upload or read " +
				"remote records; start it with --remote-url")
		}
		return nil
	}
	err := t.backups.Restore(ctx, c.stage)
	if err == nil {
		close(t.ready)
	}
	return err
}

// register installs the object storage RPC handlers, even on a node without object storage.
func (t *tiers) register(m *rpc.Mux, node int32) {
	if t != nil {
		t.tier.Register(m)
		t.backups.Register(m)
		return
	}
	m.Handle(rpc.MethodTier, func(context.Context, int32, []byte) ([]byte, error) {
		return nil, errors.New("the node was started without --remote-url")
	})
	backup.RegisterWithoutBucket(m, node)
}

func (t *tiers) close() {
	for i := 0; t != nil && i < len(t.caches); i++ {
		t.caches[i].Close()
		t.clients[i].Close()
	}
}

// registerBucket registers the object storage metrics. They are 0 on a node without object storage.
func (c *Core) registerBucket(reg prometheus.Registerer) {
	t, client := c.tiers, &objstore.Client{}
	if t != nil {
		client = t.clients[0]
	}
	var last cachedValue[adminapi.BucketStatus]
	gauge := func(name, help string, of func(adminapi.BucketStatus) int64) {
		metrics{reg: reg}.gauge(name, help, func() float64 {
			return float64(of(last.get(c.env.Clock, time.Second, func() (st adminapi.BucketStatus) {
				if t != nil {
					st = adminapi.BucketStatus{BucketUsage: t.backups.Report(adminapi.BucketQuery{}).BucketUsage,
						Backups: t.tier.BucketState().Backups, Interval: c.configs.number(config.BackupInterval)}
				}
				return st
			})))
		})
	}
	gauge("remote_bytes", "Bytes in object storage for the partitions that this node leads.", func(s adminapi.BucketStatus) int64 { return s.InBucket })
	gauge("remote_only_local_bytes", "Bytes not in object storage for the partitions that this node leads.",
		func(s adminapi.BucketStatus) int64 { return s.OnlyLocal })
	gauge("remote_waiting_bytes", "Bytes awaiting upload for the tiered partitions that this node leads.",
		func(s adminapi.BucketStatus) int64 { return s.Waiting })
	gauge("remote_overdue_seconds", "Longest upload delay among the partitions that this node leads.", func(s adminapi.BucketStatus) int64 { return s.Overdue })
	gauge("remote_restoring_partitions", "Partitions that this node leads and that are unavailable while being restored.",
		func(s adminapi.BucketStatus) int64 { return int64(s.Restoring) })
	gauge("remote_failing", "1 while this node's object storage operations are failing; otherwise 0.",
		func(s adminapi.BucketStatus) int64 { return int64(min(len(s.Problems), 1)) })
	gauge("backup_interval_seconds", "The value of backup.interval.ms, in seconds.", func(s adminapi.BucketStatus) int64 { return s.Interval / 1000 })
	gauge("backup_age_seconds", "Time since the last complete backup began, or -1 if none is known.", func(s adminapi.BucketStatus) int64 {
		if b, ok := objformat.LastDone(s.Backups); ok {
			return int64(max(c.env.Clock.Now().Sub(b.Began), 0) / time.Second)
		}
		return -1
	})
	counter := func(name, help string, n *atomic.Int64) {
		metrics{reg: reg}.counter(name, help, func() float64 { return float64(n.Load()) })
	}
	counter("remote_requests_total", "Object storage requests.", &client.Requests)
	counter("remote_failed_requests_total", "Failed object storage requests. Most are retried.", &client.Failures)
	counter("remote_sent_bytes_total", "Bytes uploaded to object storage.", &client.Sent)
	counter("remote_received_bytes_total", "Bytes downloaded from object storage.", &client.Received)
}
