//go:build unix

package cli

import (
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/vfs"
	"github.com/chronik-go/chronik/internal/wal"
)

// verifier checks a data directory.
type verifier struct {
	out         io.Writer
	damaged     bool
	replayed    bool                       // the write-ahead log could be read
	checkpoints map[uint64]wal.GroupReport // by Raft group
	found       map[uint64]bool            // the Raft groups that have a directory
	names       map[uint64]string          // their directories according to the metadata
	replicas    map[uint64]uint64          // the ids of this node's replicas in them
}

func verifyDir(dir string, out io.Writer) error {
	v := &verifier{out: out, checkpoints: map[uint64]wal.GroupReport{}, found: map[uint64]bool{}, names: map[uint64]string{}, replicas: map[uint64]uint64{}}
	logDir, topics := filepath.Join(dir, "wal"), filepath.Join(dir, "topics")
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
		return errDamage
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
	rep, err := wal.Verify(vfs.OS{}, dir, metadata.MetadataGroup)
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
		fmt.Fprintf(v.out, "ok       %s: term %d, vote %d, commit %d, checkpoint %d, entries %d to %d\n", name, g.Hard.Term, g.Hard.Vote, g.Hard.Commit, g.Checkpoint.Index, g.First, g.Last)
	}
	return nil
}

// learnNames reads from the metadata where a start looks for each replica. It applies all entries,
// because the stored commit index may lag. The replicas of uncommitted entries have no logs yet.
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

// missingPartitions reports the groups whose checkpoints have records, and that have no directory.
func (v *verifier) missingPartitions(dir string) {
	for _, group := range slices.Sorted(maps.Keys(v.checkpoints)) {
		g := v.checkpoints[group]
		if group == metadata.MetadataGroup || g.Damage != nil || v.found[group] {
			continue
		}
		if s, err := partition.Summarize(g.Checkpoint.State); err == nil && s.Start < s.End {
			where := ""
			if name, ok := v.names[group]; ok {
				gen, _, _ := s.Directory(v.replicas[group], nil)
				where = ": no segments in " + store.New(store.Config{FS: vfs.OS{}, Dir: filepath.Join(dir, name)}).Path(gen)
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
		v.note("%s is not the name of a partition's directory, so the server does not read it: give it its name back, or move it out of the data directory", dir)
		return nil
	}
	name := fmt.Sprintf("%s-%d", topic, index)
	v.found[group] = true
	g, known := v.checkpoints[group]
	if v.replayed && !known {
		v.note("%s: the write-ahead log has no group %d: if it was deleted, the next start removes %s; if its log was lost, the next start reports that", name, group, dir)
		return nil
	}
	disk := store.New(store.Config{FS: vfs.OS{}, Dir: dir})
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
		return nil
	}
	s, err := partition.Summarize(g.Checkpoint.State)
	if err != nil {
		v.bad("%s: the checkpoint of group %d: %v", name, group, err)
		return nil
	}
	inUse, copied, ok := s.Directory(v.replicas[group], numbers)
	for _, gen := range numbers {
		if ok && gen != inUse {
			v.note("%s: %s is not in use: the next start removes it", name, disk.Path(gen))
		}
	}
	switch sub := disk.Path(inUse); {
	case !ok:
		v.bad("%s: no segments in %s, the checkpoint ends at offset %d", name, sub, s.End)
		return nil
	case !slices.Contains(numbers, inUse):
		fmt.Fprintf(v.out, "ok       %s: no segments yet\n", name)
		return nil
	case s.New:
		return v.generation(name, sub, g, 0, -1)
	case copied:
		// The log may begin later than the snapshot says, if the leader deleted records while it
		// sent them.
		if s.Start, err = segment.CopyStart(vfs.OS{}, sub, s.Start, s.End); err != nil {
			return err
		}
		fallthrough
	default:
		return v.generation(name, sub, g, s.Start, s.End)
	}
}

// generation checks one directory of segments. start and flushed are the offsets at which the
// checkpoint says that it begins and ends, or -1.
func (v *verifier) generation(name, dir string, g wal.GroupReport, start, flushed int64) error {
	rep, err := segment.VerifyDir(vfs.OS{}, dir, start, flushed)
	if err != nil {
		return err
	}
	// Only the term refutes a raised epoch in the last batch, which would refute all new batches.
	if term := max(g.Hard.Term, g.Checkpoint.Term); uint64(rep.UnsavedEpoch) > term {
		rep.Missing = append(rep.Missing, segment.DamageError{File: dir, Reason: fmt.Sprintf("a batch has leader epoch %d, and the group has only reached term %d", rep.UnsavedEpoch, term)})
	}
	return v.report(name, dir, rep)
}

// unopened checks a directory of segments whose write-ahead log is damaged. A start does not
// recover it, and a torn end can't be told from damage to acknowledged records.
func (v *verifier) unopened(name, dir string) error {
	rep, err := segment.VerifyDir(vfs.OS{}, dir, -1, -1)
	if err != nil {
		return err
	}
	rep.Removed, rep.Notes = nil, nil
	for i := range rep.Files {
		f := &rep.Files[i]
		if f.Torn >= 0 {
			rep.Missing = append(rep.Missing, segment.DamageError{File: f.File, Offset: f.Torn, Reason: "damage or an unfinished write, and the write-ahead log may lack the records: save them with `log dump`"})
		}
		if f.Dropped != "" {
			v.note("%s: %s was not checked: %s", name, f.File, f.Dropped)
		}
		f.Torn, f.Dropped, f.Swap = -1, "", false
	}
	return v.report(name, dir, rep)
}

// report prints the result for a directory of segments, and the damage that the server has marked.
func (v *verifier) report(name, dir string, rep *segment.DirReport) error {
	marked, err := integrity.Marked(vfs.OS{}, dir)
	if err != nil {
		return err
	}
	for _, d := range marked {
		if d.Rough && d.To == math.MaxInt64 {
			v.bad("%s: the server's mark of damaged records, %s, can't be read: the server checks the whole log when it starts", name, d.File)
			continue
		}
		v.bad("%s: marked by the server: offsets %d to %d, %s at byte %d: %s; it fetches them again from another replica, if one has them", name, d.From, d.To-1, d.File, d.Byte, d.Reason)
	}
	for _, x := range rep.Removed {
		if inner, _ := os.ReadDir(x.File); len(inner) > 0 { // a start fails to remove it
			v.bad("%s: the directory %s does not belong here", name, x.File)
			continue
		}
		v.note("%s: %s is left over from work that a crash interrupted, and the next start removes it: %s", name, x.File, x.Why)
	}
	for _, n := range rep.Notes {
		v.note("%s: %s", name, n)
	}
	for _, x := range rep.Missing {
		v.bad("%s: %s", name, strings.TrimPrefix(x.Error(), "damaged: "))
	}
	var bytes, batches int64
	for _, f := range rep.Files {
		v.file(name, f)
		bytes, batches = bytes+f.Bytes, batches+f.Batches
	}
	wrongIndex := func(f segment.FileReport) bool { return f.WrongTxnIndex != "" }
	if rep.Sound() && len(marked) == 0 && !slices.ContainsFunc(rep.Files, wrongIndex) {
		fmt.Fprintf(v.out, "ok       %s: %d segments, %d bytes, %d batches, offsets %d to %d\n", name, len(rep.Files), bytes, batches, rep.Start, rep.End-1)
	}
	return nil
}

// file reports on one segment.
func (v *verifier) file(name string, f segment.FileReport) {
	if f.Dropped != "" {
		v.note("%s: the next start removes %s: %s", name, f.File, f.Dropped)
		return
	}
	if f.Swap {
		v.note("%s: %s is a compacted segment that a crash kept from being put in place: the next start removes the segments that it replaces, and renames it to %020d.log", name, f.File, f.Base)
	}
	for _, x := range f.Lost {
		v.bad("%s: %s", name, strings.TrimPrefix(x.Error().Error(), "damaged: "))
	}
	if f.Torn >= 0 {
		v.note("%s: %s ends in an unfinished write, from byte %d on: the next start cuts it off, and the write-ahead log still has its records", name, f.File, f.Torn)
	}
	if f.WrongTxnIndex != "" {
		v.bad("%s: %v; readers of committed records may get aborted ones: stop the server and delete %s, which it then makes again", name, f.Index, f.WrongTxnIndex)
	} else if f.Index != nil {
		v.note("%s: %s: %v; the index is rebuilt when it is needed", name, f.File, f.Index)
	}
}
