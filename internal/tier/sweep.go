package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc64"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/bucket"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/remote"
)

// cleaning is a job's way to its next sweep.
type cleaning struct {
	wanted   bool  // there may be garbage that cut does not show
	unpinned int64 // Service.unpinned when cut was taken
	at       time.Time
	// cut is a list that was committed and saved at that time, or nil. It belongs to the sweep
	// while running is set.
	cut     *remote.List
	running atomic.Bool
	failed  bool
}

const (
	// idleSweeps is the time between two sweeps without a known reason, as a multiple of Grace.
	idleSweeps = 24
	// listsPerSweep is how many outdated lists are a reason.
	listsPerSweep = 256
	// deletions is how many objects a sweep deletes at a time.
	deletions = 16
)

// clean takes a list as the cut, and has the folder swept by it after Grace.
func (j *job) clean(ctx context.Context, cfg *partition.TopicConfig, pin *pinning) error {
	s, c := j.s, &j.cleaning
	now, unpinned := s.Clock.Now(), s.unpinned.Load()
	switch {
	case c.running.Load():
		return nil
	case c.cut != nil:
		if now.Sub(c.at) >= s.Grace && now.UnixMilli() >= j.t.List().Hold {
			c.running.Store(true)
			s.sweeps.push(j)
		}
		return nil
	case !c.wanted && !c.failed && c.unpinned == unpinned && now.Sub(c.at) < idleSweeps*s.Grace:
		return nil
	}
	// This command has a version that no upload exceeds, so the sweep finds the failed ones too.
	err := j.change(ctx, func(next *remote.List) error {
		if !next.Serves() && !cfg.Tiering.Enabled && !j.accompanies.Load() && pin == nil && len(s.Sight().Backups) == 0 {
			*next = next.Emptied(next.Start)
		}
		return j.dropDeleted(ctx, next)
	})
	if err = cmp.Or(err, j.save(ctx)); err == nil {
		c.cut, c.at, c.unpinned, c.wanted = j.t.List(), now, unpinned, false
	}
	return err
}

// sweep runs beside the job's turns, because it lists all objects of the partition.
func (j *job) sweep(ctx context.Context) {
	c := &j.cleaning
	highest, err := remote.Highest(ctx, j.s.store, j.t.Folder().Key(remote.Lists))
	if highest > j.t.List().Version {
		j.begun.Store(false)
	} else if err == nil {
		var whole bool
		if whole, err = j.s.Sweep(ctx, j.t.Folder(), c.cut); !whole {
			j.suspect.Store(true)
		}
	}
	j.note(ctx, &j.sweepFailure, err)
	c.cut, c.failed = nil, err != nil
	c.running.Store(false)
}

// Sweep deletes the objects of a folder that no list and no backup can name any more. The list cut
// must be committed and saved. An object can be added only by the list of its own version. So one
// that is not newer than cut, and that cut lacks, is in no later list. That holds even if the
// caller has been deposed. whole says that the bucket has all records of cut.
func (s *Service) Sweep(ctx context.Context, f remote.Folder, cut *remote.List) (whole bool, err error) {
	pinned, err := s.pinned(ctx, f)
	if err == nil {
		err = remote.Prune(ctx, s.store, f.Key(remote.Lists), cut.Version)
	}
	view := func(l *remote.List) remote.View { return remote.View{Cache: s.Cache, Folder: f, List: l}.Waiting(ctx) }
	var garbage []string
	flush := func() error {
		keys := garbage
		garbage = nil
		return remote.Parallel(s.Clock, len(keys), deletions, func(i int) error { return s.store.Delete(ctx, keys[i]) })
	}
	found := cut.Start
	judge := func(o remote.Object) error {
		named, err := view(cut).Names(o)
		if named && o.Level == 0 && o.From <= found {
			found = o.To
		}
		for i := 0; i < len(pinned) && !named && err == nil; i++ {
			if named, err = view(&pinned[i]).Names(o); errors.Is(err, bucket.ErrMissing) {
				named, err = true, nil // The object waits for the end of that backup.
			}
		}
		if named || err != nil {
			return err
		}
		if garbage = append(garbage, f.Key(o.Name())); len(garbage) < 8*deletions {
			return nil
		}
		return flush()
	}
	for _, part := range []string{remote.Records, remote.Pages} {
		if err != nil {
			return false, err
		}
		err = bucket.Each(ctx, s.store, f.Key(part), func(name string) error {
			if o, ok := remote.ParseName(part + name); ok && o.Version <= cut.Version {
				return judge(o)
			}
			return nil
		})
	}
	return found >= cut.End, cmp.Or(err, flush())
}

// pinned returns the lists that backups have in a folder, and deletes those of deleted backups. It
// lists the backups after the pins, because a backup exists before its pins do.
func (s *Service) pinned(ctx context.Context, f remote.Folder) (lists []remote.List, err error) {
	before := s.Sight().Backups
	names, err := bucket.Names(ctx, s.store, f.Key(remote.Pins))
	var now Sight
	if err = cmp.Or(err, s.see(ctx, &now)); err != nil {
		return nil, err
	}
	for _, name := range names {
		var saved remote.Saved
		if id, _, _ := strings.Cut(name, "."); hasBackup(now.Backups, id) {
			saved, err = remote.Get[remote.Saved](ctx, s.store, f.Key(remote.Pins+name))
			lists = append(lists, saved.List)
		} else {
			err = s.store.Delete(ctx, f.Key(remote.Pins+name))
		}
		if err != nil {
			return nil, err
		}
	}
	for _, b := range before {
		there := slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, b.ID()+".") })
		if err == nil && !there && b.State == remote.Done && hasBackup(now.Backups, b.ID()) {
			err = s.needsNoPin(ctx, b, f)
		}
	}
	return lists, err
}

// needsNoPin returns an error if the manifest of a complete backup names a pin in a folder.
func (s *Service) needsNoPin(ctx context.Context, b remote.Backup, f remote.Folder) error {
	hash := func(f remote.Folder) uint64 { return crc64.Checksum([]byte(f), crc64.MakeTable(crc64.ECMA)) }
	s.mu.Lock()
	folders, known := s.pinsOf[b.ID()]
	s.mu.Unlock()
	if !known {
		m, err := remote.Get[remote.Manifest](ctx, s.store, b.Key(remote.Done))
		if err != nil {
			return err
		}
		for _, t := range m.Topics {
			for i, pin := range t.Partitions {
				if pin.Name != "" {
					folders = append(folders, hash(remote.FolderOf(t.ID, int32(i))))
				}
			}
		}
		slices.Sort(folders)
		s.mu.Lock()
		maps.DeleteFunc(s.pinsOf, func(id string, _ []uint64) bool { return !hasBackup(s.Sight().Backups, id) })
		s.pinsOf[b.ID()] = folders
		s.mu.Unlock()
	}
	if _, needs := slices.BinarySearch(folders, hash(f)); needs {
		return fmt.Errorf("backup %s has lost its object in %s, so no records are deleted there: bring it back, or delete the backup", b.Name, f.Key(remote.Pins))
	}
	return nil
}
