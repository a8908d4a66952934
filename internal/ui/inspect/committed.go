//go:build unix

package inspect

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// committedDump is the state of `log dump --committed`. It reads everything twice: first to learn
// how transactions have ended, and then to print.
type committedDump struct {
	printing bool
	replicas map[string]*committedReplica // by the partition's directory
	damaged  bool
}

type committedReplica struct {
	start, end int64 // of the log, as the first pass has found them
	next       int64 // the offset after the last batch of this pass
	// open has the first offset of each producer's open transaction, in this pass.
	open map[int64]int64
	// withheld has the first offsets of the transactions that are not committed.
	withheld map[int64]bool
}

// dumpCommitted prints the records that a reader of committed records gets after a recovery.
func (d *dumper) dumpCommitted(path string) error {
	c := &committedDump{replicas: map[string]*committedReplica{}}
	d.committed = c
	first := *d
	first.errs = io.Discard
	first.next = map[string]int64{}
	failed := first.dump(path)
	for _, dir := range slices.Sorted(maps.Keys(c.replicas)) {
		r := c.replicas[dir]
		for _, producer := range slices.Sorted(maps.Keys(r.open)) {
			r.withheld[r.open[producer]] = true
			fmt.Fprintf(d.errs, "%s: the transaction of producer %d from offset %d on has not ended here, and is left out\n", dir, producer, r.open[producer])
		}
		r.end = r.next
		r.next = 0
		r.open = map[int64]int64{}
	}
	c.printing = true
	err := d.dump(path)
	if c.damaged {
		failed = cmp.Or(failed, ErrDamage)
	}
	return cmp.Or(failed, err)
}

func (c *committedDump) replica(dir string) *committedReplica {
	if c.replicas[dir] == nil {
		c.replicas[dir] = &committedReplica{open: map[int64]int64{}, withheld: map[int64]bool{}}
	}
	return c.replicas[dir]
}

// committedBatch processes the next batch of the partition in dir. It tracks transaction outcomes and, in the second
// pass, prints the committed records.
func (d *dumper) committedBatch(dir string, h record.Header, batch []byte) error {
	r := d.committed.replica(dir)
	printing := d.committed.printing
	if h.BaseOffset < r.next || printing && h.BaseOffset >= r.end {
		return nil
	}
	r.next = h.LastOffset() + 1
	first, open := r.open[h.ProducerID]
	switch {
	case h.IsControl():
		m, err := record.ParseMarker(batch)
		// If the marker's transaction began after the open one, the open one's marker was lost to corruption.
		if open && (err != nil || !m.Commit || m.First > first) {
			r.withheld[first] = true
		}
		delete(r.open, h.ProducerID)
		return nil
	case h.IsTransactional() && !open:
		first = h.BaseOffset
		r.open[h.ProducerID] = h.BaseOffset
	}
	if !printing || h.IsTransactional() && r.withheld[first] {
		return nil
	}
	abs, _ := filepath.Abs(dir) // a file outside a partition's directory has no topic
	index, _, named := partition.ParseDirName(filepath.Base(abs))
	err := record.Records(batch, maxDecompressed, func(x record.Record) error {
		whole := wholeRecord(h.BaseOffset+int64(x.OffsetDelta), x)
		if whole.Offset < max(d.options.From, r.start) {
			return nil
		}
		if named {
			whole.Topic = filepath.Base(filepath.Dir(abs))
			whole.Partition = index
		}
		return d.line(recordText(whole.Offset, x), client.NewRecord(whole))
	})
	if unreadable(err) {
		return d.damaged(&segment.DamageError{File: dir, Reason: fmt.Sprintf("records of offsets %d-%d: %v", h.BaseOffset, h.LastOffset(), err)})
	}
	return err
}
