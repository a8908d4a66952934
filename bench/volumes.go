package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/volume"
)

// volumes has a simulated cloud volume for each node of a cluster, in the nodes' order. It is empty on the machine's
// own disk.
type volumes []*volume.Volume

// mountVolumes puts each data directory of a cluster that is not started yet on an unlimited volume.
func mountVolumes(cluster *harness.Cluster) (volumes, error) {
	var all volumes
	for _, node := range cluster.Nodes {
		v, err := volume.Mount(node.Dir)
		if err != nil {
			return nil, errors.Join(err, all.each((*volume.Volume).Close))
		}
		all = append(all, v)
	}
	return all, nil
}

// stopCluster kills the nodes, and then removes their volumes.
func stopCluster(cluster *harness.Cluster, all volumes) error {
	cluster.Stop()
	return all.each((*volume.Volume).Close)
}

func (all volumes) each(do func(*volume.Volume) error) error {
	var errs []error
	for _, v := range all {
		errs = append(errs, do(v))
	}
	return errors.Join(errs...)
}

func (all volumes) limit(limits volume.Limits) error {
	return all.each(func(v *volume.Volume) error { return v.SetLimits(limits) })
}

// trim returns the space of earlier runs to the machine.
func (all volumes) trim() error {
	return all.each((*volume.Volume).Trim)
}

// total returns the sum of the volumes' counters.
func (all volumes) total() (volume.Stats, error) {
	var sum volume.Stats
	err := all.each(func(v *volume.Volume) error {
		stats, err := v.Stats()
		sum.Operations += stats.Operations
		sum.BytesRead += stats.BytesRead
		sum.BytesWritten += stats.BytesWritten
		return err
	})
	return sum, err
}

// flush waits until the writes of the set-up have ended, so that they do not count. It gives up after ten seconds.
func (all volumes) flush(ctx context.Context) error {
	const interval = 250 * time.Millisecond
	const idleBytes = 1 << 20

	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); {
		before, err := all.total()
		if err != nil {
			return err
		}

		if err := errors.Join(sleep(ctx, interval), all.each((*volume.Volume).Sync)); err != nil {
			return err
		}

		after, err := all.total()
		if err != nil {
			return err
		}
		if after.Since(before).BytesWritten < idleBytes {
			break
		}
	}
	return nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// runRow runs a row's workload, within the limits of the row's volume type if it has one.
func (b *bench) runRow(ctx context.Context, r row) error {
	if err := b.volumes.trim(); err != nil {
		return err
	}

	b.limits = r.limits
	throttlesItself := r.needsVolume()
	if !throttlesItself {
		if err := b.volumes.limit(b.limits); err != nil {
			return err
		}
	}

	err := workload(r.workload())(b, ctx)
	return errors.Join(err, b.volumes.limit(volume.Unlimited))
}

// assignVolumes gives the volume type of -volume, which may be empty, to the rows that name none. It rejects rows that
// can't share a cluster.
func assignVolumes(rows []row, volumeType string) ([]row, error) {
	wanted := volumeType != "" || onVolumes(rows)

	var assigned []row
	for _, r := range rows {
		if !r.onVolume() && volumeType != "" {
			var err error
			r, err = r.on(volumeType)
			if err != nil {
				return nil, err
			}
		}

		lacksVolume := !r.onVolume() && (wanted || r.needsVolume())
		if lacksVolume {
			return nil, fmt.Errorf("%s needs a volume type: add -volume narrow, or write narrow:%[1]s", r.name)
		}
		if wanted && r.fresh {
			return nil, fmt.Errorf("%s starts nodes of its own, so run it without a volume type", r.name)
		}
		assigned = append(assigned, r)
	}
	return assigned, nil
}

func onVolumes(rows []row) bool {
	return slices.ContainsFunc(rows, row.onVolume)
}

// primeLog has new Chronik nodes go through their write-ahead log once, or as far as they get within the limit. Until
// then they fill its new files with zeros, which would count as write amplification.
func primeLog(ctx context.Context, cluster *harness.Cluster, limit time.Duration) error {
	const logBytes = 600e6

	if limit <= 0 {
		return nil
	}

	// No partition gets enough at once to bypass the log.
	o, err := with([]string{"-partitions", "100", "-waiting", "500", "-size", "8192"}, nil)
	if err != nil {
		return err
	}
	o.replication = len(cluster.Nodes)
	b := &bench{options: o}
	if err := b.use(cluster); err != nil {
		return err
	}

	topic, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	producer, err := b.client()
	if err != nil {
		return err
	}
	defer producer.Close()

	var acked atomic.Int64
	end := time.Now().Add(limit)
	done := func() bool { return acked.Load()*int64(b.size) >= logBytes || time.Now().After(end) }
	if err := b.pumpUntil(ctx, producer, topic, done, &acked, &distribution{}); err != nil {
		return err
	}

	return b.removeTopics(ctx)
}
