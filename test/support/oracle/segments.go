package oracle

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"
)

// SameSegments compares the batches of each partition on the disks of all its replicas, byte by
// byte. replicas has the data directories of the nodes. It returns nil as soon as all are equal,
// and waits for that until ctx ends, since followers may have to catch up.
func SameSegments(ctx context.Context, replicas map[TP][]string) error {
	for {
		err := sameSegments(replicas)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the replicas' segments differ: %w", err)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func sameSegments(replicas map[TP][]string) error {
	disks := map[string]*Disk{}
	for tp, dirs := range replicas {
		var sums []string
		for _, dir := range dirs {
			sum, err := logSum(disks, dir, tp)
			if err != nil {
				return fmt.Errorf("%v: %w", tp, err)
			}
			sums = append(sums, sum)
		}
		for _, sum := range sums[min(1, len(sums)):] {
			if sum != sums[0] {
				return fmt.Errorf("%v: %s in %s", tp, strings.Join(sums, ", "), strings.Join(dirs, ", "))
			}
		}
	}
	return nil
}

// logSum hashes the batches of a partition. disks has the directories that were read before.
func logSum(disks map[string]*Disk, dir string, tp TP) (string, error) {
	if disks[dir] == nil {
		disk, err := ReadDisk(dir)
		if err != nil {
			return "", err
		}
		disks[dir] = disk
	}

	h := sha256.New()
	size := 0
	err := disks[dir].Batches(tp, func(b []byte) error {
		size += len(b)
		h.Write(b)
		return nil
	})
	return fmt.Sprintf("%d bytes %x", size, h.Sum(nil)[:8]), err
}
