package integrity

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The mark is a file beside the segments that lists the known damage, so that it is known after a
// restart. It holds JSON, a newline, and the CRC-32C of the JSON in hex.
const (
	markName     = segment.MarkFile
	maxMarkBytes = 16 << 20
)

type mark struct {
	Version int      `json:"version"`
	Damage  []Damage `json:"damage"`
}

// saveMark writes the known damage to the mark in dir, durably, unless it is there already. Without
// damage the mark is removed.
func (h *Health) saveMark(dir string) error {
	h.mu.Lock()
	if h.marked {
		h.mu.Unlock()
		return nil
	}
	m := mark{Version: 1, Damage: slices.Clone(h.damage)}
	h.mu.Unlock()
	if err := writeMark(h.cfg.Node.FS, dir, m); err != nil {
		return err
	}
	h.mu.Lock()
	h.marked = slices.Equal(h.damage, m.Damage)
	h.mu.Unlock()
	return nil
}

// MarkLost adds to the mark the ranges that a log was found to lack when it was opened, as far as
// they lie between start and end. It must precede a cut or a flush of the log. Both replace the
// recovery point, which may be the only proof of a loss.
func MarkLost(disk vfs.FS, l *segment.Log, start, end int64) error {
	var lost []Damage
	for _, x := range l.Lost() {
		if x.To = min(x.To, end); x.To > max(x.From, start) {
			lost = append(lost, damageOf(x))
		}
	}
	if len(lost) == 0 {
		return nil
	}
	known, err := readMark(disk, l.Dir(), start, end)
	if err != nil {
		return err
	}
	all := damageList(known)
	for _, d := range lost {
		all = all.add(d)
	}
	return writeMark(disk, l.Dir(), mark{Version: 1, Damage: all})
}

func writeMark(disk vfs.FS, dir string, m mark) error {
	name := filepath.Join(dir, markName)
	if len(m.Damage) == 0 {
		if err := disk.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return disk.SyncDir(dir)
	}
	b, err := json.Marshal(m)
	if err != nil {
		return err
	}
	if len(b) > maxMarkBytes-16 {
		return writeMark(disk, dir, mark{Version: m.Version, Damage: []Damage{around(m.Damage)}})
	}
	b = fmt.Appendf(b, "\n%08x\n", crc32.Checksum(b, castagnoli))
	return vfs.WriteFileAtomic(disk, name, b)
}

// around merges a list of damage that is too long for a mark into one range.
func around(list []Damage) Damage {
	d := list[0]
	d.To, d.Reason = list[len(list)-1].To, "many places are damaged"
	d.Diverged = slices.ContainsFunc(list, func(x Damage) bool { return x.Diverged })
	d.Rough = !d.Diverged
	return d
}

// Marked returns the damage that the mark in a directory of segments lists, for tools. If the mark
// can't be read, that is all of the log.
func Marked(disk vfs.FS, dir string) ([]Damage, error) { return readMark(disk, dir, 0, math.MaxInt64) }

// readMark returns the damage that a mark lists for a log from start to end. A mark that can't be
// read says that something is damaged, but not where: then all of the log is in doubt until it has
// been read.
func readMark(disk vfs.FS, dir string, start, end int64) ([]Damage, error) {
	name := filepath.Join(dir, markName)
	b, err := vfs.ReadFile(disk, name, maxMarkBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil && !errors.Is(err, syscall.EIO) && !errors.Is(err, vfs.ErrTooLong) {
		return nil, err
	}
	text, sum, _ := bytes.Cut(b, []byte("\n"))
	crc, err := strconv.ParseUint(string(bytes.TrimSpace(sum)), 16, 32)
	var m mark
	if err == nil && uint32(crc) == crc32.Checksum(text, castagnoli) {
		err = json.Unmarshal(text, &m)
	}
	if err == nil && m.Version == 1 && len(m.Damage) > 0 {
		return m.Damage, nil
	}
	return []Damage{{From: start, To: max(end, start+1), Rough: true, File: name, Reason: "the mark of damaged records can't be read"}}, nil
}
