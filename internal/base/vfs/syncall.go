package vfs

import (
	"errors"
	"sync"
	"sync/atomic"
)

// mostSyncs limits the concurrent syncs of one SyncAll, each of which takes a thread.
const mostSyncs = 256

// SyncAll calls SyncData on several files concurrently (see Together), and joins the errors.
func SyncAll(files []File) error {
	if len(files) == 1 {
		return files[0].SyncData()
	}
	errs := make([]error, len(files))
	Together(files, mostSyncs, func(i int) { errs[i] = files[i].SyncData() })
	return errors.Join(errs...)
}

// Together calls do with the index of each file, and waits for all calls. The files must belong to
// one FS. For operating system files the calls run concurrently, limited by the argument most. On a
// simulated disk they run sequentially, because their order decides which one fails.
func Together(files []File, most int, do func(i int)) {
	var next atomic.Int64
	work := func() {
		for i := int(next.Add(1)); i <= len(files); i = int(next.Add(1)) {
			do(i - 1)
		}
	}
	var wg sync.WaitGroup
	for i := 1; i < min(most, len(files)); i++ {
		if _, ok := files[i].(*osFile); ok {
			wg.Go(work)
		}
	}
	work()
	wg.Wait()
}
