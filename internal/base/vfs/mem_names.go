package vfs

import (
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// maxPendingNames bounds how many operations on names are kept as unsynced. Beyond it the oldest
// half becomes durable, as a file system's journal does after some time. So a long simulation that
// never syncs a directory does not need more and more memory.
const maxPendingNames = 1024

// inode is a file, which has data, or a directory. A directory has two sets of names: cur as
// readers see them, and dur as they certainly are on the disk.
type inode struct {
	data     *fileData
	cur, dur map[string]*inode
	mtime    time.Time
	links    int // how many names in cur refer to it
	opens    int // how often it is open
}

func newDir(now time.Time) *inode {
	return &inode{cur: make(map[string]*inode), dur: make(map[string]*inode), mtime: now}
}

func (i *inode) isDir() bool { return i.data == nil }

// countPages returns the pages allocated in the tree.
func (i *inode) countPages() int64 {
	if !i.isDir() {
		return i.data.pages
	}
	var n int64
	for _, c := range i.cur {
		n += c.countPages()
	}
	return n
}

func (i *inode) forgetOpens() {
	i.opens = 0
	for _, c := range i.cur {
		c.forgetOpens()
	}
}

// nameChange sets one name in a directory; to is nil if the name is removed.
type nameChange struct {
	dir  *inode
	name string
	to   *inode
}

func (c nameChange) applyTo(names map[string]*inode) {
	if c.to == nil {
		delete(names, c.name)
	} else {
		names[c.name] = c.to
	}
}

// nameOp is one unsynced operation on names. It survives a power cut completely or not at all; a
// rename is never half done. It is independent of the others, except that it can't survive without
// an earlier one that it depends on:
//
//   - any operation depends on earlier ones that set the same name;
//   - the removal of a directory depends on changes of names in it, because a directory on the disk
//     must be empty when it is removed;
//   - a rename depends on the creation of the directories in the new path, because otherwise moving
//     a synced file would lose it.
//
// So a file that was synced and not removed is always found under one of the names that it had.
type nameOp struct {
	changes []nameChange
	removed *inode   // the directory that is removed, if it is one
	via     []*inode // the directories in the new path of a rename
}

// nameSet holds the names and directories that a set of operations touched.
type nameSet struct {
	names map[nameKey]struct{}
	dirs  map[*inode]struct{}
	made  map[*inode]struct{}
}

type nameKey struct {
	dir  *inode
	name string
}

func newNameSet() nameSet {
	return nameSet{make(map[nameKey]struct{}), make(map[*inode]struct{}), make(map[*inode]struct{})}
}

func (s nameSet) add(op *nameOp) {
	for _, c := range op.changes {
		s.names[nameKey{c.dir, c.name}] = struct{}{}
		s.dirs[c.dir] = struct{}{}
		if c.to != nil {
			s.made[c.to] = struct{}{}
		}
	}
}

// dependsOn reports whether op depends on any of the earlier operations in s.
func (op *nameOp) dependsOn(s nameSet) bool {
	for _, c := range op.changes {
		if _, ok := s.names[nameKey{c.dir, c.name}]; ok {
			return true
		}
	}
	if _, ok := s.dirs[op.removed]; ok {
		return true
	}
	for _, d := range op.via {
		if _, ok := s.made[d]; ok {
			return true
		}
	}
	return false
}

// apply executes op for readers and notes it as unsynced.
func (m *Mem) apply(op *nameOp) {
	for _, c := range op.changes {
		if old := c.dir.cur[c.name]; old != nil {
			old.links--
			m.release(old)
		}
		if c.to != nil {
			c.to.links++
		}
		c.applyTo(c.dir.cur)
		c.dir.mtime = m.time()
	}
	if m.pending = append(m.pending, op); len(m.pending) > maxPendingNames {
		// The oldest operations depend on no others.
		commitOps(m.pending[:maxPendingNames/2])
		m.pending = append([]*nameOp(nil), m.pending[maxPendingNames/2:]...)
	}
}

// release frees the space of a file that has no name and is not open.
func (m *Mem) release(i *inode) {
	if i.links == 0 && i.opens == 0 && !i.isDir() {
		m.used -= i.data.pages
	}
}

func commitOps(ops []*nameOp) {
	for _, op := range ops {
		for _, c := range op.changes {
			c.applyTo(c.dir.dur)
		}
	}
}

// commitDir makes every operation on names in dir durable, with those that they depend on.
func (m *Mem) commitDir(dir *inode) {
	needed := make([]bool, len(m.pending))
	// Go backwards, and collect the dependencies of the needed operations.
	names, removed, via := make(map[nameKey]struct{}), make(map[*inode]struct{}), make(map[*inode]struct{})
	for i := len(m.pending) - 1; i >= 0; i-- {
		op := m.pending[i]
		for _, c := range op.changes {
			_, named := names[nameKey{c.dir, c.name}]
			_, emptied := removed[c.dir]
			_, made := via[c.to]
			needed[i] = needed[i] || c.dir == dir || named || emptied || made && c.to != nil
		}
		if !needed[i] {
			continue
		}
		for _, c := range op.changes {
			names[nameKey{c.dir, c.name}] = struct{}{}
		}
		if op.removed != nil {
			removed[op.removed] = struct{}{}
		}
		for _, d := range op.via {
			via[d] = struct{}{}
		}
	}
	var now, later []*nameOp
	for i, op := range m.pending {
		if needed[i] {
			now = append(now, op)
		} else {
			later = append(later, op)
		}
	}
	commitOps(now)
	m.pending = later
}

// resolvedPath is the result of following a path: the directories in it, the last name, and the
// file or directory with that name, nil if there is none. The root has neither parent nor name.
type resolvedPath struct {
	via  []*inode // root first, parent last
	name string
	ino  *inode
}

func (p resolvedPath) parent() *inode { return p.via[len(p.via)-1] }

// walk follows a path. All names but the last one must be existing directories.
func (m *Mem) walk(path string) (resolvedPath, error) {
	if path == "" {
		return resolvedPath{}, syscall.ENOENT
	}
	at := resolvedPath{ino: m.root}
	for name := range strings.SplitSeq(strings.Trim(cleanPath(path), "/"), "/") {
		if name == "" {
			break
		}
		if at.ino == nil {
			return resolvedPath{}, syscall.ENOENT
		}
		if !at.ino.isDir() {
			return resolvedPath{}, syscall.ENOTDIR
		}
		at.via, at.name, at.ino = append(at.via, at.ino), name, at.ino.cur[name]
	}
	return at, nil
}

// find returns the file or directory with this path. It returns an error if there is none.
func (m *Mem) find(path string) (*inode, error) {
	if path == "" {
		return nil, syscall.ENOENT
	}
	at := m.root
	for name := range strings.SplitSeq(strings.Trim(cleanPath(path), "/"), "/") {
		switch {
		case name == "":
			return at, nil
		case !at.isDir():
			return nil, syscall.ENOTDIR
		}
		if at = at.cur[name]; at == nil {
			return nil, syscall.ENOENT
		}
	}
	return at, nil
}

// cleanPath makes a path absolute. The working directory of a simulated process is the root.
func cleanPath(path string) string {
	if !strings.HasPrefix(path, "/") {
		path = "/" + path
	}
	return filepath.ToSlash(filepath.Clean(path))
}

// eachFile calls fn for every file in the tree, in no particular order.
func (i *inode) eachFile(fn func(*fileData)) {
	if !i.isDir() {
		fn(i.data)
		return
	}
	for _, c := range i.cur {
		c.eachFile(fn)
	}
}
