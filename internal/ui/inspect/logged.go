//go:build unix

package inspect

import (
	"fmt"
	"path/filepath"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// A partition's latest records may be in the write-ahead log only, and those of a quiet one stay there for minutes. This
// file reads them, and merges them with the batches of the segments.

// replicaLog is what the write-ahead log has of one replica.
type replicaLog struct {
	checkpoint wal.Checkpoint
	intact     bool                 // the checkpoint is the latest, and so describes the files
	entries    []*raftpb.Entry      // the intact ones after the checkpoint
	batches    []loggedBatch        // the intact ones after the checkpoint
	damage     *segment.DamageError // why some of them may be missing, or nil
}

type loggedBatch struct {
	record.Header
	data []byte
}

// logOf returns the log of the replica in the directory DATA/topics/TOPIC/PARTITION.GROUP, or nil if DATA/wal has none.
// The write-ahead log is read only once, so that checkpoints and entries agree even on a running node.
func (d *dumper) logOf(dir string) *replicaLog {
	logDir, group, ok := locateLog(dir)
	if !ok {
		return nil
	}

	if _, read := d.logs[logDir]; !read {
		d.logs[logDir] = readLogs(logDir, groupsAround(d.root))
	}
	return d.logs[logDir][group]
}

// locateLog returns where the write-ahead log of a replica belongs, and its Raft group. ok is false unless dir is named
// like a replica's directory.
func locateLog(dir string) (logDir string, group uint64, ok bool) {
	abs, err := filepath.Abs(dir)
	_, group, ok = partition.ParseDirName(filepath.Base(abs))
	return filepath.Join(abs, "../../../wal"), group, ok && err == nil
}

// warnIfNoLog says once that a replica's directory was copied without the write-ahead log.
func (d *dumper) warnIfNoLog(dir string) {
	if logDir, _, ok := locateLog(dir); ok && !d.warnedOfNoLog && d.logs[logDir] == nil {
		d.warnedOfNoLog = true
		fmt.Fprintf(d.errs, "warning: there is no write-ahead log in %s, so the latest records may be missing\n", logDir)
	}
}

// groupsAround returns the Raft groups of the partitions that lie in a path, or in which it lies.
func groupsAround(path string) (groups []uint64) {
	abs, _ := filepath.Abs(path)
	dirs := []string{abs, filepath.Dir(abs), filepath.Dir(filepath.Dir(abs))}
	inner, _ := subdirs(abs) // dump reports these errors.
	for _, dir := range inner {
		below, _ := subdirs(dir)
		dirs = append(append(dirs, dir), below...)
	}

	for _, dir := range dirs {
		if _, group, ok := partition.ParseDirName(filepath.Base(dir)); ok {
			groups = append(groups, group)
		}
	}
	return groups
}

// readLogs returns the logs of some Raft groups. It returns none if dir is no write-ahead log.
func readLogs(dir string, groups []uint64) map[uint64]*replicaLog {
	if !IsWAL(dir) {
		return nil
	}

	logs := map[uint64]*replicaLog{}
	rep, err := wal.Walk(vfs.OS{}, dir, func(g *wal.GroupReport, read func() ([]*raftpb.Entry, error)) error {
		if slices.Contains(groups, g.Group) {
			logs[g.Group] = newReplicaLog(dir, g, read)
		}
		return nil
	})

	var whole *segment.DamageError
	if c := rep.Corrupt; c != nil {
		whole = logDamage(c.File, c.Offset, c.Reason)
	} else if err != nil {
		whole = logDamage(dir, 0, err.Error())
	}
	if whole != nil {
		for _, group := range groups {
			logs[group] = &replicaLog{damage: whole}
		}
	}

	salvageLogs(dir, logs)
	return logs
}

func newReplicaLog(dir string, g *wal.GroupReport, read func() ([]*raftpb.Entry, error)) *replicaLog {
	if d := g.Damage; d != nil {
		return &replicaLog{damage: logDamage(d.File, d.Offset, d.Reason)}
	}

	l := &replicaLog{checkpoint: g.Checkpoint, intact: true}
	entries, err := read()
	if err != nil {
		l.damage = logDamage(dir, 0, err.Error())
		return l
	}

	for _, e := range entries {
		l.add(e)
	}
	return l
}

func logDamage(file string, offset int64, reason string) *segment.DamageError {
	reason += ": some of the partition's latest records may be missing, or may never have been committed"
	return &segment.DamageError{File: file, Offset: offset, Reason: reason}
}

// salvageLogs gives the corrupt logs those entries and batches that are still intact.
func salvageLogs(dir string, logs map[uint64]*replicaLog) {
	var corrupt []uint64
	for group, l := range logs {
		if l.damage != nil {
			corrupt = append(corrupt, group)
		}
	}
	if len(corrupt) == 0 {
		return
	}

	found, _ := wal.Salvage(vfs.OS{}, dir, corrupt) // These logs are reported as corrupt anyway.
	for group, salvaged := range found {
		l := logs[group]
		if !l.intact {
			l.checkpoint = salvaged.Checkpoint
		}
		for _, e := range salvaged.Entries {
			if e.Corrupt {
				l.addCorrupt(e.Data)
			} else {
				l.add(e.Entry)
			}
		}
	}
}

// add appends an intact entry.
func (l *replicaLog) add(e *raftpb.Entry) {
	l.entries = append(l.entries, e)
	err := record.Each(partition.Batches(e), func(h record.Header, batch []byte) error {
		l.batches = append(l.batches, loggedBatch{h, batch})
		return nil
	})
	if err != nil {
		l.damage = logDamage("the write-ahead log", 0, fmt.Sprintf("entry %d: %v", e.GetIndex(), err))
	}
}

// addCorrupt appends the intact batches of a corrupt entry, up to the first whose length is wrong.
func (l *replicaLog) addCorrupt(data []byte) {
	before := len(l.batches)
	explained := false
	err := record.Each(data, func(h record.Header, batch []byte) error {
		if _, err := record.Check(batch); err == nil {
			l.batches = append(l.batches, loggedBatch{h, batch})
		} else {
			explained = true
		}
		return nil
	})
	if err != nil || explained {
		return
	}

	// The corruption is in an offset or an epoch, which no CRC covers. A wrong offset would hide the later batches.
	_, next, _ := partition.Bounds(l.checkpoint, nil)
	if before > 0 {
		next = l.batches[before-1].LastOffset() + 1
	}
	for i := before; i < len(l.batches); i++ {
		l.batches[i].BaseOffset = next
		next = l.batches[i].LastOffset() + 1
	}
}

// expectLogged begins the merge of a replica's log, which may be nil. Its batches below the offset from are not needed.
func (d *dumper) expectLogged(l *replicaLog, from int64) {
	d.pending = nil
	if l == nil {
		return
	}

	for _, b := range l.batches {
		if b.LastOffset() >= max(from, d.options.From) {
			d.pending = append(d.pending, b)
		}
	}
}

// loggedBefore prints the pending batches that come before a batch of a segment, and drops the one that equals it.
func (d *dumper) loggedBefore(replica string, h record.Header) error {
	for len(d.pending) > 0 && d.pending[0].BaseOffset < h.BaseOffset {
		if err := d.nextLogged(replica); err != nil {
			return err
		}
	}

	if len(d.pending) > 0 && d.pending[0].BaseOffset == h.BaseOffset && d.pending[0].CRC == h.CRC {
		d.takePending()
	}
	return nil
}

// loggedRest ends the merge that expectLogged has begun.
func (d *dumper) loggedRest(replica string, l *replicaLog) (err error) {
	if l == nil {
		return nil
	}

	for len(d.pending) > 0 {
		if err := d.nextLogged(replica); err != nil {
			return err
		}
	}

	if d.committed != nil {
		d.committed.replica(replica).start, _, err = partition.Bounds(l.checkpoint, l.entries)
	}
	if l.damage != nil {
		return d.damaged(l.damage)
	}
	return err
}

func (d *dumper) takePending() loggedBatch {
	b := d.pending[0]
	d.pending[0] = loggedBatch{}
	d.pending = d.pending[1:]
	return b
}

// nextLogged prints the first of the pending batches.
func (d *dumper) nextLogged(replica string) error {
	b := d.takePending()
	if d.committed == nil && b.BaseOffset < d.next[replica] {
		fmt.Fprintf(d.errs, "%s: the write-ahead log has other records from offset %d on, which follow\n", replica, b.BaseOffset)
	}
	d.next[replica] = b.LastOffset() + 1

	if d.committed != nil {
		return d.committedBatch(replica, b.Header, b.data)
	}
	return d.batch(b.Header, b.data, inLog)
}

// onlyLogged prints a partition that has no directory of segments. found is false unless the write-ahead log has records
// of it.
func (d *dumper) onlyLogged(dir string) (found bool, err error) {
	l := d.logOf(dir)
	if l == nil || len(l.batches) == 0 {
		return false, nil
	}

	if s, err := partition.Summarize(l.checkpoint.State); err == nil && s.Start < s.End {
		lost := &segment.DamageError{File: dir, Reason: fmt.Sprintf("offsets %d to %d: directory is missing", s.Start, s.End-1)}
		if err := d.damaged(lost); err != nil {
			return true, err
		}
	}

	d.expectLogged(l, 0)
	return true, d.loggedRest(dir, l)
}

// loggedRecords describes the batches after a replica's checkpoint, for `log verify`.
type loggedRecords struct {
	batches     int64
	first, last int64 // offsets
	err         error
}

// countLogged checks and counts the batches of the entries after a checkpoint that the listed segments lack.
func countLogged(cp wal.Checkpoint, read func() ([]*raftpb.Entry, error)) (r loggedRecords) {
	_, inSegments, _ := partition.Bounds(cp, nil) // The check of the partition reports a bad checkpoint.
	entries, err := read()
	if err != nil {
		return loggedRecords{err: err}
	}

	for _, e := range entries {
		err := record.Each(partition.Batches(e), func(h record.Header, batch []byte) error {
			if _, err := record.Check(batch); err != nil || h.LastOffset() < inSegments {
				return err
			}
			if r.batches == 0 {
				r.first = h.BaseOffset
			}
			r.batches++
			r.last = h.LastOffset()
			return nil
		})
		if err != nil {
			return loggedRecords{err: fmt.Errorf("entry %d: %w", e.GetIndex(), err)}
		}
	}
	return r
}
