package vfs

import (
	"errors"
	"sync"
	"sync/atomic"
)

// mostSyncs limits the concurrent syncs of one SyncAll, each of which takes a thread.
const mostSyncs = 256

// SyncAll does what SyncData does for several files, concurrently (see Together), and joins the errors.
func SyncAll(files []File) error {
	switch len(files) {
	case 0:
		return nil
	case 1:
		return files[0].SyncData()
	}

	errs := make([]error, len(files))
	synced := syncInKernel(files, errs)
	Together(files[synced:], mostSyncs, func(i int) { errs[synced+i] = files[synced+i].SyncData() })
	return errors.Join(errs...)
}

// SyncDirs is FS.SyncDir for several directories, and joins the errors. Those of the operating system are synced at the
// same time, because ext4 commits its journal for each sync that it can't join to another.
func SyncDirs(fsys FS, dirs []string) error {
	_, concurrent := fsys.(OS)
	errs := make([]error, len(dirs))

	var wg sync.WaitGroup
	for i, dir := range dirs {
		if concurrent && i < len(dirs)-1 {
			wg.Go(func() { errs[i] = fsys.SyncDir(dir) })
		} else {
			errs[i] = fsys.SyncDir(dir)
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Together calls do with the index of each file, and waits for all calls. The files must belong to
// one FS. For operating system files the calls run concurrently, limited by the argument most. On a
// simulated disk they run sequentially, because their order decides which one fails.
func Together(files []File, most int, do func(i int)) {
	if len(files) == 0 {
		return
	}

	workers := 1
	if _, ok := files[0].(*osFile); ok {
		workers = min(most, len(files))
	}

	// Each worker begins with a file of its own, and then takes the next one that is left.
	var taken atomic.Int64
	taken.Store(int64(workers))
	work := func(first int) {
		for i := first; i < len(files); i = int(taken.Add(1)) - 1 {
			do(i)
		}
	}

	var wg sync.WaitGroup
	for first := 1; first < workers; first++ {
		wg.Go(func() { work(first) })
	}
	work(0)
	wg.Wait()
}
