package vfs

import (
	"errors"
	"sync"
	"sync/atomic"
)

// mostSyncs bounds the calls of SyncAll at a time, each of which takes a thread.
const mostSyncs = 256

// SyncAll calls SyncData of several files Together. The errors are joined.
func SyncAll(files []File) error {
	if len(files) == 1 {
		return files[0].SyncData()
	}
	errs := make([]error, len(files))
	Together(files, mostSyncs, func(i int) { errs[i] = files[i].SyncData() })
	return errors.Join(errs...)
}

// Together calls do with the index of each of the files of one FS, and returns when all calls have
// ended. Up to most of them run at a time if the files belong to the operating system. A simulated
// disk gets them in order, because it decides by the order which one fails.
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
