package bootstrap

import (
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/vfs"
)

// An old copy of a data directory lacks log entries that the node has acknowledged, and votes that
// it has given. If a node starts with such a copy, entries may no longer be on a majority of the
// nodes, and acknowledged records are lost. Nothing in the copy itself shows its age. So each
// directory has marks: random numbers, one for each start, and one for each minute in which the
// node has written. Each node remembers the latest mark of every other node, and tells that node
// the mark when they connect. A directory that lacks this mark is an old copy.
//
// The marks are a safeguard against a mistake, no part of the protocol: a directory without them, or whose
// marks are corrupt, begins with new ones.

// marksName is the file in the data directory with the node's marks, and with the latest mark of
// each other node.
const marksName = "marks.json"

const (
	// markBytes is the number of random bytes in a mark, and markChars the length of its hexadecimal form.
	markBytes = 4
	markChars = 2 * markBytes
	// lineBytes is the number of random bytes in marksState.Line.
	lineBytes = 8
	// maxPeerMarkChars bounds the mark of another node, in the form that Latest returns.
	maxPeerMarkChars = 100
	// maxMarks is how many marks a directory keeps: enough for almost three days.
	maxMarks = 4096
	// maxMarksBytes bounds how much of the file is read.
	maxMarksBytes = 1 << 20
)

// ErrOldCopy means that another node knows a later state of this data directory.
var ErrOldCopy = errors.New("the data directory is an old copy")

// Marks has the marks of a data directory. It is safe for concurrent use.
type Marks struct {
	fs    vfs.FS
	name  string
	dir   uuid.UUID
	rand  io.Reader
	log   *slog.Logger
	fresh bool // see Fresh

	// saveMu is held while the file is written, and guards the two fields below. It is taken before mu.
	saveMu     sync.Mutex
	unsaved    string // the mark that is to be added, until it is durable
	saveFailed bool   // the last save has failed

	// mu guards the two fields below. It is never held while the disk is used.
	mu    sync.Mutex
	state marksState
	due   bool // the file must be written: Learn or Check has changed state, or the last save has failed
}

type marksState struct {
	// Line is a random id of this sequence of marks. A directory that loses its marks starts a new sequence, and
	// marks of different sequences are not compared.
	Line string `json:"line"`
	// First is the sequence number of the first mark in Marks. Marks has all marks in order, without separators.
	First int    `json:"first"`
	Marks string `json:"marks"`
	// Peers has, by node id, the latest mark of other nodes, as Latest returns it.
	Peers map[int32]string `json:"peers"`
	// Refused says that the directory was found to be an old copy. The flag is permanent, and the directory gets no
	// more marks, because the peer that revealed the copy may be down at the next start.
	Refused bool `json:"refused,omitempty"`
}

// marksFile is the content of the file: a marksState, and a CRC-32C of its JSON.
type marksFile struct {
	State json.RawMessage `json:"state"`
	CRC   uint32          `json:"crc32c"`
}

// OpenMarks reads the marks of the data directory with identity id, and adds one, unless the
// directory is known to be an old copy.
func OpenMarks(fsys vfs.FS, dir string, id uuid.UUID, rand io.Reader, log *slog.Logger) *Marks {
	m := &Marks{fs: fsys, name: filepath.Join(dir, marksName), dir: id, rand: rand, log: log}
	if err := m.read(); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			log.Warn("can't read the marks that detect an old copy of the data directory: the node starts new ones",
				"file", m.name, "error", err)
		}
		m.state = marksState{Line: m.random(lineBytes)}
		m.fresh = true
	}
	if m.state.Peers == nil {
		m.state.Peers = map[int32]string{}
	}

	if !m.state.Refused {
		m.Add()
	}
	return m
}

// Fresh says that the directory had no marks before this start, so nothing shows its age.
func (m *Marks) Fresh() bool { return m.fresh }

// Refusal returns an error that matches ErrOldCopy if the data directory was ever found to be an old copy. It only
// reads the directory.
func Refusal(fsys vfs.FS, dir string) error {
	m := &Marks{fs: fsys, name: filepath.Join(dir, marksName)}
	if err := m.read(); err != nil {
		return nil // A node with unreadable marks starts a new sequence.
	}
	return m.Err()
}

func (m *Marks) read() error {
	b, err := vfs.ReadFile(m.fs, m.name, maxMarksBytes)
	if err != nil {
		return err
	}

	var f marksFile
	if err := json.Unmarshal(b, &f); err != nil {
		return err
	}
	if checksum(f.State) != f.CRC {
		return errors.New("checksum mismatch")
	}
	return json.Unmarshal(f.State, &m.state)
}

// random returns the given number of random bytes, in hexadecimal form.
func (m *Marks) random(bytes int) string {
	b := make([]byte, bytes)
	if _, err := io.ReadFull(m.rand, b); err != nil {
		// Go on without randomness, because marks also differ by their sequence numbers.
		binary.NativeEndian.PutUint32(b, uint32(m.state.First))
	}
	return hex.EncodeToString(b)
}

// Add adds a mark, and returns once it is durable. If the file can't be written, the directory
// keeps its earlier marks, and Save tries again.
func (m *Marks) Add() { m.save(m.random(markBytes)) }

// Save writes the file if Learn or Check has changed the state, or if the file could not be written
// the last time.
func (m *Marks) Save() {
	m.mu.Lock()
	due := m.due
	m.mu.Unlock()
	if due {
		m.save("")
	}
}

// save writes the file. It adds mark to the directory's marks, unless mark is empty.
func (m *Marks) save(mark string) {
	m.saveMu.Lock()
	defer m.saveMu.Unlock()

	// Write a copy of the state, so that Latest returns a new mark only once it is durable.
	m.mu.Lock()
	next := m.state
	next.Peers = maps.Clone(next.Peers)
	m.due = false
	m.mu.Unlock()

	if mark != "" {
		m.unsaved = mark
	}
	if !next.Refused {
		next.Marks += m.unsaved
	}
	if excess := next.count() - maxMarks; excess > 0 {
		next.Marks = next.Marks[excess*markChars:]
		next.First += excess
	}

	if err := m.write(&next); err != nil {
		if !m.saveFailed {
			m.log.Warn("can't write the marks that detect an old copy of a data directory", "file", m.name, "error", err)
		}
		m.saveFailed = true

		m.mu.Lock()
		m.due = true
		m.mu.Unlock()
		return
	}
	m.unsaved = ""
	m.saveFailed = false

	m.mu.Lock()
	m.state.First = next.First
	m.state.Marks = next.Marks
	m.mu.Unlock()
}

func (m *Marks) write(s *marksState) error {
	state, err := json.Marshal(s)
	if err != nil {
		return err
	}
	b, err := json.Marshal(marksFile{State: state, CRC: checksum(state)})
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(m.fs, m.name, append(b, '\n'))
}

func (s *marksState) count() int { return len(s.Marks) / markChars }

// at returns mark number n.
func (s *marksState) at(n int) string {
	i := (n - s.First) * markChars
	return s.Marks[i : i+markChars]
}

// Latest returns the directory's latest mark for other nodes, in the form directory/line/number/mark.
func (m *Marks) Latest() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &m.state
	if s.count() == 0 {
		return ""
	}
	last := s.First + s.count() - 1
	return fmt.Sprintf("%s/%s/%d/%s", m.dir, s.Line, last, s.at(last))
}

// Of returns the latest known mark of another node, "" if none. The other node passes it to Check.
func (m *Marks) Of(node int32) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.state.Peers[node]
}

// Learn replaces the known mark of another node. That node must have checked the previous one (Check). Save makes the
// new mark durable.
//
// registered says that latest comes from the data directory that is registered for the node. If not, Learn keeps a
// known mark that comes from a different directory. An empty directory that is started under a known id is refused,
// and must not erase the mark by which an old copy of the real directory is noticed.
func (m *Marks) Learn(node int32, latest string, registered bool) {
	if latest == "" || len(latest) > maxPeerMarkChars {
		return
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	known := m.state.Peers[node]
	dir, _, _ := strings.Cut(latest, "/")
	sameDir := strings.HasPrefix(known, dir+"/")
	mayReplace := registered || known == "" || sameDir
	if known != latest && mayReplace {
		m.state.Peers[node] = latest
		m.due = true
	}
}

// Check returns an error that matches ErrOldCopy if another node knows a mark of this directory
// that the directory does not have. Save must follow.
func (m *Marks) Check(node int32, known string) error {
	parts := strings.Split(known, "/") // See Latest for the form.
	if len(parts) != 4 {
		return nil
	}
	dir := parts[0]
	line := parts[1]
	number, err := strconv.Atoi(parts[2])
	if err != nil {
		return nil
	}
	mark := parts[3]

	m.mu.Lock()
	defer m.mu.Unlock()
	s := &m.state
	switch {
	case dir != m.dir.String() || line != s.Line:
		return nil // The mark is from another sequence.
	case number < s.First:
		return nil // The mark is older than those that the directory keeps.
	case number < s.First+s.count() && s.at(number) == mark:
		return nil // The directory has the mark.
	}

	s.Refused = true
	m.due = true
	return m.oldCopy(fmt.Sprintf("node %d knows", node))
}

// Err returns an error that matches ErrOldCopy if Check has ever refused the directory.
func (m *Marks) Err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.state.Refused {
		return nil
	}
	return m.oldCopy("at an earlier start another node knew")
}

// oldCopy returns the error for an old copy. witness says who knows a later state.
func (m *Marks) oldCopy(witness string) error {
	return fmt.Errorf("%w: %s a later state of %s. Records that this node has acknowledged since are missing here, "+
		"so it must not take part: give it an empty --data-dir. If all nodes are being restored from copies, "+
		"docs/offline-backups.md has the steps", ErrOldCopy, witness, filepath.Dir(m.name))
}
