package wal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strconv"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
)

// docs/internals/wal-format.md describes the byte layout. Change both together.
const (
	formatVersion = 4

	headerMagic = "CHRONWAL"
	headerSize  = 4096 // one page, so that the first block begins on a page
	headerTagAt = 20

	// blockAlign is the alignment of blocks. Each begins on a page of its own, so that a durable
	// page is never written again, and that the kernel need not read the rest of a page from a
	// recycled file before a write.
	blockAlign = 4096
	blockMagic = 0x42574843 // "CHWB"
	frameSize  = 64
	recordSize = 48

	maxDirBytes  = 64 << 20
	maxEntrySize = 1<<29 - 1

	fileSuffix  = ".wal"
	spareSuffix = ".spare"
	newSpare    = "new" + spareSuffix
	lockName    = "LOCK"
)

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	zeroPage   = make([]byte, blockAlign)
)

// Kind is the type of a record.
type Kind uint8

// The kinds of records. Values are on disk: never change one.
const (
	KindEntry      Kind = 1  // one Raft entry; replaces all entries of its Raft group from its index on
	KindHardState  Kind = 2  // term, vote, commit index
	KindCheckpoint Kind = 3  // a Checkpoint, and the hard state once more
	KindInstall    Kind = 4  // the Checkpoint of a snapshot; replaces checkpoint and entries
	KindFullBegin  Kind = 5  // begins a Raft group that is carried forward: hard state and checkpoint
	KindFullEntry  Kind = 6  // a live entry of a Raft group that is carried forward
	KindFullEnd    Kind = 7  // the records since KindFullBegin replace everything before them; without it they have no effect
	KindRemove     Kind = 8  // the Raft group was removed
	KindCreate     Kind = 9  // the first state of a Raft group
	KindIndex      Kind = 10 // the latest sequence numbers of the Raft groups with records in the previous file
	KindPlaced     Kind = 11 // KindEntry whose data is in an extent
)

// String implements fmt.Stringer.
func (k Kind) String() string {
	names := [...]string{"?", "entry", "hard-state", "checkpoint", "install", "full-begin", "full-entry", "full-end", "remove", "create", "index", "placed"}
	if int(k) < len(names) {
		return names[k]
	}
	return "kind-" + strconv.Itoa(int(k))
}

// pos is a position in the log: the file's sequence number in the high half, the offset in the low
// half. Later positions are greater.
type pos uint64

func mkPos(seq uint32, off int64) pos { return pos(uint64(seq)<<32 | uint64(uint32(off))) }
func (p pos) seq() uint32             { return uint32(p >> 32) }
func (p pos) off() int64              { return int64(uint32(p)) }

// frame is the fixed part of a block's head. A block holds one group commit, or a part of one.
type frame struct {
	blockLen uint32 // frame, directory and bodies, in bytes, without the padding to the next page
	dirLen   uint32
	count    uint32 // records in the directory
	// durable is the position below which the log was durable when the block was written. docs/internals/wal-format.md
	// calls it X.
	durable pos
	prev    pos    // where the log ended in the file before; bytes between there and this file do not count
	first   uint32 // the oldest file that the log needs
	tag     uint64 // that of the file's header: see Options.Tag
}

// record is one directory entry of a block.
type record struct {
	kind    Kind
	flag    uint8 // the type of an entry; otherwise flagDamaged or flagAll
	bodyLen uint32
	bodyCRC uint32
	group   uint64
	seq     uint64 // number of the record among those of its Raft group; a gap means that records were lost
	index   uint64
	term    uint64
	inline  []byte
}

const (
	flagDamaged = 1 // of KindFullBegin: the Raft group is corrupt
	flagAll     = 1 // of KindIndex: it lists all Raft groups, not only those with records in the previous file
)

// seedCRC begins a block's checksum with the file's sequence number, which is never used twice, and
// the block's offset. So old blocks in a recycled file are never valid.
func seedCRC(seq uint32, off int64) uint32 {
	var b [16]byte
	le.PutUint64(b[0:], uint64(seq))
	le.PutUint64(b[8:], uint64(off))
	return crc32.Checksum(b[:], castagnoli)
}

func fileName(dir string, seq uint32) string {
	return filepath.Join(dir, fmt.Sprintf("%010d%s", seq, fileSuffix))
}

func parseName(name string) (seq uint32, ok bool) {
	digits, found := strings.CutSuffix(name, fileSuffix)
	if !found || len(digits) != 10 {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 10, 32)
	return uint32(n), err == nil && n > 0
}

// isSpare reports whether the log gives this name to a file that is to be reused.
func isSpare(name string) bool {
	number, found := strings.CutSuffix(name, spareSuffix)
	return name == newSpare || found && IsFile(number+fileSuffix)
}

// encodeHeader returns the first page of a file.
func encodeHeader(seq uint32, tag uint64) []byte {
	b := make([]byte, headerSize)
	copy(b, headerMagic)
	le.PutUint32(b[8:], formatVersion)
	le.PutUint32(b[16:], seq)
	le.PutUint64(b[headerTagAt:], tag)
	le.PutUint32(b[12:], crc32.Update(crc32.Checksum(b[:12], castagnoli), castagnoli, b[16:]))
	return b
}

// checkHeader verifies a file's first page. It returns ErrNewerFormat if the header is intact and
// has a newer version. Later formats must keep the positions of magic, version and checksum.
func checkHeader(b []byte, seq uint32) error {
	if len(b) < headerSize || string(b[:8]) != headerMagic {
		return fmt.Errorf("no log file header")
	}
	if le.Uint32(b[12:]) != crc32.Update(crc32.Checksum(b[:12], castagnoli), castagnoli, b[16:headerSize]) {
		return fmt.Errorf("header checksum does not match")
	}
	if v := le.Uint32(b[8:]); v > formatVersion {
		return fmt.Errorf("%w: version %d, this server knows %d; start it with the version that wrote it", ErrNewerFormat, v, formatVersion)
	}
	if got := le.Uint32(b[16:]); got != seq {
		return fmt.Errorf("header says file %d", got)
	}
	return nil
}

// putFrame writes the frame to the first frameSize bytes of b. The block's directory is after them
// already.
func putFrame(b []byte, f frame, seq uint32, off int64) {
	le.PutUint32(b[0:], blockMagic)
	le.PutUint32(b[8:], f.blockLen)
	le.PutUint32(b[12:], f.dirLen)
	le.PutUint32(b[16:], f.count)
	le.PutUint32(b[20:], 0)
	le.PutUint64(b[24:], uint64(f.durable))
	le.PutUint64(b[32:], uint64(f.prev))
	le.PutUint64(b[40:], uint64(f.first))
	le.PutUint64(b[48:], f.tag)
	le.PutUint64(b[56:], 0)
	le.PutUint32(b[4:], crc32.Update(seedCRC(seq, off), castagnoli, b[8:]))
}

// parseFrame decodes a frame whose block may have up to maxLen bytes. It does not verify the
// checksum, which also covers the directory: see checkFrame.
func parseFrame(b []byte, maxLen int64) (frame, bool) {
	if len(b) < frameSize || le.Uint32(b) != blockMagic {
		return frame{}, false
	}
	f := frame{
		blockLen: le.Uint32(b[8:]), dirLen: le.Uint32(b[12:]), count: le.Uint32(b[16:]),
		durable: pos(le.Uint64(b[24:])), prev: pos(le.Uint64(b[32:])), first: uint32(le.Uint64(b[40:])), tag: le.Uint64(b[48:]),
	}
	ok := int64(f.blockLen) <= maxLen && f.dirLen <= maxDirBytes && frameSize+uint64(f.dirLen) <= uint64(f.blockLen) &&
		uint64(f.count)*recordSize <= uint64(f.dirLen)
	return f, ok
}

// checkFrame verifies the checksum of a block's frame and directory.
func checkFrame(head []byte, seq uint32, off int64) bool {
	return le.Uint32(head[4:]) == crc32.Update(seedCRC(seq, off), castagnoli, head[8:])
}

func appendRecord(dst []byte, r *record) []byte {
	var b [recordSize]byte
	b[0], b[1] = byte(r.kind), r.flag
	le.PutUint16(b[2:], uint16(len(r.inline)))
	le.PutUint32(b[4:], r.bodyLen)
	le.PutUint32(b[8:], r.bodyCRC)
	le.PutUint64(b[16:], r.group)
	le.PutUint64(b[24:], r.seq)
	le.PutUint64(b[32:], r.index)
	le.PutUint64(b[40:], r.term)
	dst = append(dst, b[:]...)
	return append(dst, r.inline...)
}

// parseDir decodes a directory whose checksum is right. An error means that its writer did not
// follow the format.
func parseDir(dir []byte, f frame, into []record) ([]record, error) {
	bodies := uint64(f.blockLen) - frameSize - uint64(f.dirLen) // bytes left for the bodies
	for range f.count {
		if len(dir) < recordSize {
			return nil, fmt.Errorf("directory is too short")
		}
		r := record{kind: Kind(dir[0]), flag: dir[1], bodyLen: le.Uint32(dir[4:]), bodyCRC: le.Uint32(dir[8:]),
			group: le.Uint64(dir[16:]), seq: le.Uint64(dir[24:]), index: le.Uint64(dir[32:]), term: le.Uint64(dir[40:])}
		n := recordSize + int(le.Uint16(dir[2:]))
		if len(dir) < n || uint64(r.bodyLen) > bodies {
			return nil, fmt.Errorf("record exceeds its block")
		}
		r.inline = dir[recordSize:n]
		bodies -= uint64(r.bodyLen)
		dir = dir[n:]
		into = append(into, r)
	}
	return into, nil
}

const hardStateSize = 24

// encodeHardState encodes hs, followed by the group's mark (see caching.go) unless the mark is 0.
func encodeHardState(hs raftpb.HardState, mark uint64) []byte {
	b := make([]byte, hardStateSize, hardStateSize+8)
	if mark != 0 {
		b = le.AppendUint64(b, mark)
	}
	le.PutUint64(b[0:], hs.Term)
	le.PutUint64(b[8:], hs.Vote)
	le.PutUint64(b[16:], hs.Commit)
	return b
}

// decodeMark returns the mark that follows an encoded hard state, or 0 if there is none.
func decodeMark(b []byte) uint64 {
	if len(b) < hardStateSize+8 {
		return 0
	}
	return le.Uint64(b[hardStateSize:])
}

func decodeHardState(b []byte) (raftpb.HardState, bool) {
	if len(b) < hardStateSize {
		return raftpb.HardState{}, false
	}
	return raftpb.HardState{Term: le.Uint64(b), Vote: le.Uint64(b[8:]), Commit: le.Uint64(b[16:])}, true
}

// hasLocal is set in the length of a ConfState that is followed by Checkpoint.Local.
const hasLocal = 1 << 31

// encodeBase returns the body of a record with a checkpoint: the corruption of the Raft group if
// there is any, the ConfState, the local part if there is one, and the state.
func encodeBase(cp *Checkpoint, d *Damage) ([]byte, error) {
	conf, err := cp.ConfState.Marshal()
	if err != nil {
		return nil, fmt.Errorf("wal: encode ConfState: %w", err)
	}
	var dmg []byte
	if d != nil {
		dmg = le.AppendUint64(dmg, uint64(d.Offset))
		dmg = le.AppendUint32(dmg, uint32(len(d.File)))
		dmg = append(append(dmg, d.File...), d.Reason...)
	}
	b := make([]byte, 0, 12+len(dmg)+len(conf)+cp.size())
	b = le.AppendUint32(b, uint32(len(dmg)))
	b = le.AppendUint32(b, uint32(len(conf)))
	b = append(append(b, dmg...), conf...)
	if len(cp.Local) > 0 {
		le.PutUint32(b[4:], uint32(len(conf))|hasLocal)
		b = append(le.AppendUint32(b, uint32(len(cp.Local))), cp.Local...)
	}
	return append(b, cp.State...), nil
}

// decodeBase decodes the output of encodeBase. The checkpoint keeps no reference to b.
func decodeBase(b []byte, index, term uint64) (Checkpoint, *Damage, error) {
	cp := Checkpoint{Index: index, Term: term}
	if len(b) < 8 {
		return cp, nil, fmt.Errorf("checkpoint body of %d bytes", len(b))
	}
	nd, nc, local := uint64(le.Uint32(b)), uint64(le.Uint32(b[4:])&^hasLocal), le.Uint32(b[4:])&hasLocal != 0
	if b = b[8:]; nd+nc > uint64(len(b)) {
		return cp, nil, fmt.Errorf("checkpoint body is too short")
	}
	dmg, conf, state := b[:nd], b[nd:nd+nc], b[nd+nc:]
	if err := cp.ConfState.Unmarshal(conf); err != nil {
		return cp, nil, fmt.Errorf("ConfState: %w", err)
	}
	if local {
		if len(state) < 4 || uint64(le.Uint32(state))+4 > uint64(len(state)) {
			return cp, nil, fmt.Errorf("local part is too short")
		}
		n := 4 + int(le.Uint32(state))
		cp.Local, state = append([]byte(nil), state[4:n]...), state[n:]
	}
	if len(state) > 0 {
		cp.State = append([]byte(nil), state...)
	}
	if len(dmg) == 0 {
		return cp, nil, nil
	}
	if len(dmg) < 12 || uint64(le.Uint32(dmg[8:]))+12 > uint64(len(dmg)) {
		return cp, nil, fmt.Errorf("damage note is too short")
	}
	n := 12 + int(le.Uint32(dmg[8:]))
	return cp, &Damage{Offset: int64(le.Uint64(dmg)), File: string(dmg[12:n]), Reason: string(dmg[n:])}, nil
}

func alignUp(n int64) int64 { return (n + blockAlign - 1) &^ (blockAlign - 1) }
