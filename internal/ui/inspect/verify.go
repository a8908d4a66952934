//go:build unix

package inspect

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/storage/segment/salvage"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// ErrDamage means that corruption was found and printed.
var ErrDamage = errors.New("corruption was found: see the lines above, and docs/data-corruption.md for how to repair it")

// verifier checks a data directory.
type verifier struct {
	out         io.Writer
	dir         string
	damaged     bool
	replayed    bool                       // the write-ahead log could be read
	checkpoints map[uint64]wal.GroupReport // by Raft group
	logged      map[uint64]loggedRecords   // by Raft group
	newer       map[uint64]wal.Checkpoint  // see droppedMeanwhile
	found       map[uint64]bool            // the Raft groups that have a directory
	names       map[uint64]string          // each Raft group's directory, according to the metadata
	replicas    map[uint64]uint64          // the id of this node's replica in each Raft group
}

// Verify checks a data directory, and prints a line for each finding. It returns ErrDamage if any of them is corruption.
func Verify(dir string, out io.Writer) error {
	v := &verifier{out: out, dir: dir, checkpoints: map[uint64]wal.GroupReport{}, found: map[uint64]bool{},
		names: map[uint64]string{}, replicas: map[uint64]uint64{}, logged: map[uint64]loggedRecords{}}
	logDir := filepath.Join(dir, "wal")
	topics := filepath.Join(dir, "topics")
	_, errLog := os.Stat(logDir)
	_, errTopics := os.Lstat(topics)
	if errLog != nil && errTopics != nil {
		return fmt.Errorf("%s is not a data directory: it contains neither wal nor topics", dir)
	}
	id, errIdentity := bootstrap.ReadIdentity(vfs.OS{}, dir)
	if errLog == nil {
		if err := v.wal(logDir, id, errIdentity == nil && !id.Member()); err != nil {
			return err
		}
	}
	if errTopics == nil {
		if err := v.topics(topics); err != nil {
			return err
		}
	}
	if errLog != nil {
		v.bad("write-ahead log: %v", errLog)
	}
	if _, has := v.checkpoints[metadata.MetadataGroup]; v.replayed && !has && len(v.found) > 0 {
		v.bad("write-ahead log: %s lacks the cluster's metadata, although there are partitions", logDir)
	}
	if errIdentity != nil {
		v.bad("%s: %v", bootstrap.FileName, errIdentity)
	} else if err := id.CheckOwner(vfs.OS{}, logDir, topics); err != nil {
		v.bad("%v", err)
	}
	if err := bootstrap.Refusal(vfs.OS{}, dir); err != nil {
		v.bad("%v", err)
	}
	v.missingPartitions(topics)
	if v.damaged {
		return ErrDamage
	}
	_, err := fmt.Fprintln(out, "no damage found")
	return err
}

func (v *verifier) bad(format string, args ...any) {
	v.damaged = true
	fmt.Fprintf(v.out, "DAMAGED  "+format+"\n", args...)
}

// wal checks the write-ahead log. isNew says that the node has not joined a cluster yet.
func (v *verifier) wal(dir string, id *bootstrap.Identity, isNew bool) error {
	rep, err := wal.Walk(vfs.OS{}, dir, func(g *wal.GroupReport, read func() ([]*raftpb.Entry, error)) (err error) {
		if g.Group == metadata.MetadataGroup {
			g.Entries, err = read()
		} else {
			v.logged[g.Group] = countLogged(g.Checkpoint, read)
		}
		return err
	})
	if err != nil {
		return err
	}
	if c := rep.Corrupt; c != nil {
		v.bad("write-ahead log: %s at byte %d: %s", c.File, c.Offset, c.Reason)
		return nil
	}
	if rep.Empty && !isNew {
		v.bad("write-ahead log: %s has none of its written files", dir)
		return nil
	}
	if rep.BadAnchor != "" && !isNew {
		v.bad("write-ahead log: %s is missing or corrupt, so the log may lack its end: if the directory is a copy, "+
			"copy or unpack it again; otherwise the next start writes the file again", rep.BadAnchor)
	}
	v.replayed = true
	fmt.Fprintf(v.out, "ok       write-ahead log: %d files, %d groups, ends in %s\n", rep.Files, len(rep.Groups), rep.End)
	for _, g := range rep.Groups {
		v.checkpoints[g.Group] = g
		name := fmt.Sprintf("group %d", g.Group)
		if g.Group == metadata.MetadataGroup {
			name += " (the cluster's metadata)"
		}
		if d := g.Damage; d != nil {
			v.bad("%s: %s at byte %d: %s", name, d.File, d.Offset, d.Reason)
			continue
		}
		if g.Group == metadata.MetadataGroup {
			if err := v.learnNames(g, id); err != nil {
				v.bad("%s: %v", name, err)
				continue
			}
		}
		fmt.Fprintf(v.out, "ok       %s: term %d, vote %d, commit %d, checkpoint %d, entries %d to %d\n", name, g.Hard.GetTerm(),
			g.Hard.GetVote(), g.Hard.GetCommit(), g.Checkpoint.Index, g.First, g.Last)
	}
	return nil
}

// learnNames replays the metadata log to find the directory in which a starting node looks for each replica. It applies
// all entries, because the stored commit index may lag. Replicas that uncommitted entries create have no logs yet.
func (v *verifier) learnNames(g wal.GroupReport, id *bootstrap.Identity) error {
	machine, err := controller.NewStateMachine(controller.MachineConfig{}, g.Checkpoint.Index, g.Checkpoint.Term, g.Checkpoint.State)
	if err != nil {
		return err
	}
	if id != nil {
		if err := id.CheckLog(machine.Image().ClusterID); err != nil {
			return err
		}
	}
	if err := machine.Apply(g.Entries); err != nil {
		return err
	}
	for _, t := range machine.Image().Topics.All() {
		for _, p := range t.Partitions {
			for _, r := range p.All() {
				v.names[p.LogOf(r)] = partition.DirName(t.Name, p.Index, p.LogOf(r))
			}
			if id == nil {
				continue
			}
			if r, ok := p.Held(id.Node, id.Dir); ok {
				v.replicas[p.LogOf(r)] = r.ID
			}
		}
	}
	return nil
}

func (v *verifier) topics(dir string) error {
	topics, err := subdirs(dir)
	if err != nil {
		return err
	}
	for _, topic := range topics {
		partitions, err := subdirs(topic)
		if err != nil && v.mayBeTopic(filepath.Base(topic)) {
			return err
		}
		for _, p := range partitions {
			if err := v.partition(filepath.Base(topic), p); err != nil {
				return err
			}
		}
	}
	return nil
}

// mayBeTopic reports whether the metadata have a topic of this name, or name no replicas at all.
func (v *verifier) mayBeTopic(name string) bool {
	for _, replica := range v.names {
		if filepath.Dir(replica) == name {
			return true
		}
	}
	return len(v.names) == 0
}

// missingPartitions reports the Raft groups whose checkpoints have records, and that have no directory.
func (v *verifier) missingPartitions(dir string) {
	for _, group := range slices.Sorted(maps.Keys(v.checkpoints)) {
		g := v.checkpoints[group]
		if group == metadata.MetadataGroup || g.Damage != nil || v.found[group] {
			continue
		}
		s, err := partition.Summarize(g.Checkpoint.State)
		gen, _, _ := s.Directory(v.replicas[group], nil)
		if m, err := manifest.Decode(g.Checkpoint.Local); err == nil {
			gen = m.Generation
			s.Start = m.Start
			s.End = m.End()
		}
		v.reportLogged(fmt.Sprint("group ", group), group)
		if err == nil && s.Start < s.End {
			where := ""
			if name, ok := v.names[group]; ok {
				where = ": no segments in " + generations(filepath.Join(dir, name)).Path(gen)
			}
			v.bad("group %d: its partition has no directory in %s, and had the offsets %d to %d%s", group, dir, s.Start, s.End-1, where)
		}
	}
}

func (v *verifier) note(format string, args ...any) {
	fmt.Fprintf(v.out, "note     "+format+"\n", args...)
}

func (v *verifier) partition(topic, dir string) error {
	index, group, ok := partition.ParseDirName(filepath.Base(dir))
	if want, named := v.names[group]; !ok || named && want != filepath.Join(topic, filepath.Base(dir)) {
		v.note("%s is not the name of a partition's directory, so the server does not read it: give it its name back, "+
			"or move it out of the data directory", dir)
		return nil
	}
	name := fmt.Sprintf("%s-%d", topic, index)
	v.found[group] = true
	g, known := v.checkpoints[group]
	if v.replayed && !known {
		v.note("%s: the write-ahead log has no group %d: if it was deleted, the next start removes %s; if its log was "+
			"lost, the next start reports that", name, group, dir)
		return nil
	}
	disk := generations(dir)
	numbers, err := disk.Numbers()
	if err != nil {
		return err
	}
	if !known || g.Damage != nil { // already reported; without a checkpoint only the segments themselves can be checked
		for _, gen := range numbers {
			if err := v.unopened(name, disk.Path(gen)); err != nil {
				return err
			}
		}
		v.note("%s: its latest records may be in the write-ahead log only: save them with `log dump %s`", name, dir)
		return nil
	}
	defer v.reportLogged(name, group)

	s, err := partition.Summarize(g.Checkpoint.State)
	if err != nil {
		v.bad("%s: the checkpoint of group %d: %v", name, group, err)
		return nil
	}
	r, err := filesOf(dir, g.Checkpoint, v.replicas[group])
	switch {
	case err != nil:
		v.bad("%s: %v", name, err)
	case r.Manifest.End() < s.End:
		v.bad("%s: the checkpoint ends at offset %d, behind its files in %s", name, s.End, r.dir)
	case slices.Contains(numbers, r.Manifest.Generation):
		for _, gen := range numbers {
			if gen != r.Manifest.Generation {
				v.unused(name, disk.Path(gen))
			}
		}
		return v.generation(name, group, r)
	case len(r.Manifest.Rows) > 0:
		v.bad("%s: no segments in %s, the checkpoint ends at offset %d", name, r.dir, r.Manifest.End())
	default:
		v.reportEmpty(name)
	}
	return nil
}

// reportLogged prints the line for the batches that follow a replica's segments, if there are any.
func (v *verifier) reportLogged(name string, group uint64) {
	switch r := v.logged[group]; {
	case r.err != nil && IsRunning(v.dir):
		v.note("%s: the server may have changed the write-ahead log during the check: %v", name, r.err)
	case r.err != nil:
		v.bad("%s: in the write-ahead log: %v", name, r.err)
	case r.batches > 0:
		fmt.Fprintf(v.out, "ok       %s: %d batches in the write-ahead log, offsets %d to %d\n", name, r.batches, r.first, r.last)
	}
}

func (v *verifier) unused(name, path string) {
	v.note("%s: %s is not in use: the node removes it after its next start", name, path)
}

func (v *verifier) reportEmpty(name string) {
	fmt.Fprintf(v.out, "ok       %s: no segments yet\n", name)
}

func (v *verifier) reportIntact(name string, segments int, bytes, batches, start, end int64) {
	fmt.Fprintf(v.out, "ok       %s: %d segments, %d bytes, %d batches, offsets %d to %d\n", name, segments, bytes, batches, start, end-1)
}

// generation checks the directory of segments that a checkpoint describes.
func (v *verifier) generation(name string, group uint64, r *replicaFiles) error {
	m := r.Manifest
	if err := v.unlisted(name, r); err != nil {
		return err
	}
	list, err := r.inspect()
	if err != nil {
		return err
	}
	if m.Diverged {
		v.bad("%s: marked by the server: the records in %s differ from those of the other replicas; it fetches them all again", name, r.dir)
	}
	intact := !m.Diverged
	var bytes, batches int64
	for _, x := range list {
		if len(x.Damage) > 0 && v.droppedMeanwhile(group, x.Row) {
			v.note("%s: the server has deleted or replaced %s during the check", name, x.File)
			continue
		}
		v.file(name, x)
		intact = intact && len(x.Damage) == 0
		bytes += x.Row.End.Pos
		batches += x.Batches
	}
	if intact && m.End() == 0 {
		v.reportEmpty(name)
	} else if intact {
		v.reportIntact(name, len(list), bytes, batches, m.Start, m.End())
	}
	return nil
}

// droppedMeanwhile reports whether a running node has a newer checkpoint that lacks a segment. A node writes such a
// checkpoint before it deletes or reuses the file.
func (v *verifier) droppedMeanwhile(group uint64, row manifest.Row) bool {
	dropped := func() bool {
		m, err := manifest.Decode(v.newer[group].Local)
		return err == nil && !slices.ContainsFunc(m.Rows, func(r manifest.Row) bool { return r.Base == row.Base && r.Number == row.Number })
	}
	if !dropped() && IsRunning(v.dir) {
		v.newer = intactCheckpoints(filepath.Join(v.dir, "wal"))
	}
	return dropped()
}

// unlisted reports the segment files that the checkpoint does not list. The node removes them at startup.
func (v *verifier) unlisted(name string, r *replicaFiles) error {
	for _, n := range r.Notes() {
		v.note("%s: %s", name, n)
	}
	listed := map[string]bool{}
	for _, row := range r.Manifest.Rows {
		listed[r.path(&row, manifest.Log)] = true
		listed[r.path(&row, manifest.Seal)] = true
	}
	names, err := vfs.OS{}.List(r.dir)
	for _, file := range names {
		path := filepath.Join(r.dir, file)
		if listed[path] || !manifest.IsSegmentFile(file) {
			continue
		}
		if inner, _ := os.ReadDir(path); len(inner) > 0 { // a start fails to remove it
			v.bad("%s: the directory %s does not belong here", name, path)
		} else if salvage.Named(path).Base >= r.Manifest.End() {
			v.note("%s: %s was begun behind the checkpoint: %s", name, path, replayed)
		} else {
			v.unused(name, path)
		}
	}
	return err
}

const replayed = "the next start takes those records from the write-ahead log"

// file reports on one segment.
func (v *verifier) file(name string, x segment.Inspected) {
	for _, d := range x.Damage {
		cause := *d.Cause
		if d.From < d.To {
			cause.Reason = fmt.Sprintf("offsets %d to %d: %s", d.From, d.To-1, cause.Reason)
		}
		v.bad("%s: %s", name, cause.Detail())
	}
	if x.Row.Damaged && len(x.Damage) == 0 {
		v.note("%s: %s is intact again: the server has marked it as corrupt, and clears the mark when it has checked it", name, x.File)
	}
	if x.BadSeal != "" {
		v.note("%s: %s is damaged or missing; the index is rebuilt when it is needed", name, x.BadSeal)
	}
	if x.Surplus > 0 && !x.Row.MayContinue() {
		v.note("%s: %s has %d bytes behind its records, which are never read", name, x.File, x.Surplus)
	} else if x.Surplus > 0 {
		v.note("%s: %s goes on behind the checkpoint, from byte %d on: %s", name, x.File, x.Row.End.Pos, replayed)
	}
}

// unopened checks a segment directory whose write-ahead log is corrupt. Startup does not recover such a directory, and
// a partial write at its end can't be distinguished from corruption of acknowledged records.
func (v *verifier) unopened(name, dir string) error {
	names, err := vfs.OS{}.List(dir)
	list := salvage.List(dir, names)
	if len(list) == 0 {
		return err
	}
	v.note("%s: without a checkpoint, only the checksums of the batches in %s are checked", name, dir)
	var bytes, batches, end int64
	intact := true
	for _, f := range list {
		err := f.Scan(vfs.OS{}, func(x salvage.Found) error {
			if x.Damage != nil {
				intact = false
				v.bad("%s: %s at byte %d: damage or an unfinished write, and the write-ahead log may lack the "+
					"records: save them with `log dump`", name, f.Path, x.Pos)
			} else {
				bytes += int64(len(x.Batch))
				batches++
				end = max(end, x.Header.LastOffset()+1)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if intact {
		v.reportIntact(name, len(list), bytes, batches, list[0].Base, end)
	}
	return nil
}
