package wal

import (
	"hash/crc32"
	"maps"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
)

// Salvaged is what can still be read of a Raft group's log.
type Salvaged struct {
	Checkpoint Checkpoint      // the last intact one, or zero
	Entries    []SalvagedEntry // those after it, in the order of their indexes, and possibly with gaps
}

// SalvagedEntry is an entry, committed or not.
type SalvagedEntry struct {
	*raftpb.Entry
	Corrupt bool // its data do not match their checksum
}

// Salvage returns the remains of some Raft groups, for which Walk finds no entries because the log is corrupt. An entry
// that a lost record has replaced may be among them, so a node must never use the result. With an error, Salvage returns
// what it has found before.
func Salvage(fsys vfs.FS, dir string, ids []uint64) (map[uint64]Salvaged, error) {
	groups := map[uint64]*salvagedGroup{}
	for _, id := range ids {
		groups[id] = &salvagedGroup{entries: map[uint64]Record{}}
	}

	err := Scan(fsys, dir, func(r Record) error {
		if g := groups[r.Group]; g != nil {
			g.add(r)
		}
		return nil
	})

	result := map[uint64]Salvaged{}
	for id, g := range groups {
		result[id] = g.read(fsys, dir)
	}
	return result, err
}

// salvagedGroup collects the records of one Raft group, oldest first.
type salvagedGroup struct {
	checkpoint Checkpoint
	entries    map[uint64]Record // by index
}

func (g *salvagedGroup) add(r Record) {
	switch r.Kind {
	case KindEntry, KindFullEntry, KindPlaced:
		g.addEntry(r)
	case KindCreate, KindInstall:
		clear(g.entries)
		g.checkpoint = Checkpoint{}
	}

	if r.Check != nil && r.Bad == "" {
		g.checkpoint = *r.Check
		maps.DeleteFunc(g.entries, func(index uint64, _ Record) bool { return index <= r.Index })
	}
}

func (g *salvagedGroup) addEntry(r Record) {
	old, known := g.entries[r.Index]
	switch {
	case known && old.Term != r.Term: // A new leader has replaced the entries from here on.
		maps.DeleteFunc(g.entries, func(index uint64, _ Record) bool { return index > r.Index })
	case known && r.Bad != "": // The entry was carried forward, and its copy is corrupt.
		return
	}
	g.entries[r.Index] = r
}

// read returns the entries with their data.
func (g *salvagedGroup) read(fsys vfs.FS, dir string) Salvaged {
	result := Salvaged{Checkpoint: g.checkpoint}
	term := g.checkpoint.Term
	for _, index := range slices.Sorted(maps.Keys(g.entries)) {
		r := g.entries[index]
		if r.Term < term { // A lost record has replaced it.
			continue
		}
		term = r.Term

		file := r.File
		if r.Kind == KindPlaced {
			file = extent.Path(dir, r.data.extent)
		}
		data := readWhatIsLeft(fsys, file, r.data.offset, r.Bytes)

		result.Entries = append(result.Entries, SalvagedEntry{
			Entry:   &raftpb.Entry{Index: new(index), Term: new(r.Term), Type: new(r.Type), Data: data},
			Corrupt: crc32.Checksum(data, castagnoli) != r.data.crc,
		})
	}
	return result
}

// readWhatIsLeft returns size bytes of a file, or those before the first error.
func readWhatIsLeft(fsys vfs.FS, name string, offset int64, size int) []byte {
	f, err := fsys.Open(name)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // read only

	data := make([]byte, size)
	n, _ := f.ReadAt(data, offset)
	return data[:n]
}
