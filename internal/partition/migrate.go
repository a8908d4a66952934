package partition

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/storage/migrate"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// migrationSaveBytes is migrate.Job.SaveBytes.
const migrationSaveBytes = 1 << 30

// migrations counts the migrations that are running.
type migrations struct {
	mu      sync.Mutex
	running int
}

// begin counts a migration until end is called. tell, unless it is nil, learns whether any is running.
func (m *migrations) begin(tell func(active bool)) (end func()) {
	add := func(n int) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.running += n
		if tell != nil {
			tell(m.running > 0)
		}
	}

	add(1)
	return func() { add(-1) }
}

// storedManifest returns the manifest of a replica that has run before. It first migrates the directory of an earlier
// release, which reads all of its records. numbers lists the generations on disk.
func (p *Partition) storedManifest(
	cp wal.Checkpoint, st *state.State, part *metadata.Partition, numbers []uint64,
) (*manifest.Manifest, error) {
	fsys := p.manager.cfg.FS
	if len(cp.Local) > 0 {
		m, err := manifest.Decode(cp.Local)
		if err != nil {
			return nil, p.unusable(st.End, err.Error())
		}
		if !migrate.Needed(m) {
			return m, nil
		}

		defer p.manager.migrations.begin(p.manager.cfg.Migrating)()
		plan, err := migrate.Resume(fsys, p.store.Path(m.Generation), m)
		if err != nil {
			return nil, p.migrationError(err)
		}
		return p.migrate(plan, cp, part)
	}

	defer p.manager.migrations.begin(p.manager.cfg.Migrating)()
	at := migrate.Checkpoint(summaryOf(st, len(cp.State) == 0))
	number, copied, err := migrate.Generation(at, p.self, numbers)
	if err != nil {
		return nil, p.unusable(st.End, err.Error())
	}
	plan, err := migrate.Read(fsys, p.store.Path(number), p.store.Empty(number, st.Start), st.End, copied)
	if err != nil {
		return nil, p.migrationError(err)
	}
	return p.migrate(plan, cp, part)
}

// migrate carries out a plan, and stores its manifests in the checkpoint cp.
func (p *Partition) migrate(
	plan *migrate.Plan, cp wal.Checkpoint, part *metadata.Partition,
) (*manifest.Manifest, error) {
	cfg := &p.manager.cfg
	ctx := cmp.Or(cfg.Context, context.Background())
	progress := p.manager.migration()

	// The metadata and the checkpoint may each be outdated, so both must agree that there is no other replica.
	members := slices.Concat(cp.ConfState.GetVoters(), cp.ConfState.GetVotersOutgoing(), cp.ConfState.GetLearners())
	alone := len(MembersFor(part, p.self)) == 1 && len(members) <= 1

	job := migrate.Job{Plan: plan, Clock: cfg.Clock, NewID: p.newID, Alone: alone, SaveBytes: migrationSaveBytes}
	job.Surveyed = func(bytes int64) { progress.Advance(0, bytes) }
	job.Save = func(manifest []byte) error {
		cp.Local = manifest
		done := make(chan error, 1)
		cfg.Host.Save(p.logID, cp, func(err error) { done <- err })
		saveErr, err := clock.Recv(cfg.Clock, ctx, done)
		return cmp.Or(err, saveErr)
	}
	if err := job.Run(ctx); err != nil {
		return nil, p.migrationError(err)
	}

	progress.Advance(1, 0)
	return plan.Manifest, nil
}

func (p *Partition) migrationError(err error) error {
	if files.DiskFull(err) {
		err = fmt.Errorf("the disk is full; nothing is lost, so free some space and restart the node: %w", err)
	}
	return fmt.Errorf("migrating %s from an earlier release: %w: %w", p.store.Dir(), ErrStorage, err)
}

// beginMigration counts the replicas that need a migration, and their bytes. Manager.migration calls it for the first
// such replica, so other starts do not pay for it. Errors are ignored, because the result is only logged.
func (m *Manager) beginMigration() *migrate.Progress {
	progress := &migrate.Progress{Logger: m.cfg.Logger, Clock: m.cfg.Clock}
	topics, _ := m.cfg.FS.List(m.cfg.Dir)
	for _, topic := range topics {
		names, _ := m.cfg.FS.List(filepath.Join(m.cfg.Dir, topic))
		for _, name := range names {
			_, log, _ := ParseDirName(name)
			cp, known, _ := m.cfg.Host.Checkpoint(log)
			if !IsDirName(name) || !known || m.cfg.Host.Damaged(log) {
				continue
			}

			disk := store.New(store.Config{FS: m.cfg.FS, Dir: filepath.Join(m.cfg.Dir, topic, name)})
			if len(cp.Local) == 0 {
				numbers, _ := disk.Numbers()
				progress.Partitions++
				for _, n := range numbers {
					progress.Bytes += migrate.LogBytes(m.cfg.FS, disk.Path(n))
				}
			} else if stored, err := manifest.Decode(cp.Local); err == nil && migrate.Needed(stored) {
				progress.Partitions++
				progress.Bytes += migrate.UnindexedBytes(stored)
			}
		}
	}

	progress.Advance(0, 0)
	return progress
}
