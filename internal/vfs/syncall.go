package vfs

import (
	"errors"
	"sync"
)

// SyncAll calls SyncData of several files, at the same time if they belong to the operating system,
// and returns when all calls have ended. The errors are joined.
func SyncAll(files []File) error {
	if len(files) < 2 {
		for _, f := range files {
			return f.SyncData()
		}
		return nil
	}
	errs := make([]error, len(files))
	var wg sync.WaitGroup
	for i, f := range files {
		if _, ok := f.(*osFile); !ok { // a simulated disk decides by the order of the calls which one fails
			errs[i] = f.SyncData()
			continue
		}
		wg.Go(func() { errs[i] = f.SyncData() })
	}
	wg.Wait()
	return errors.Join(errs...)
}
