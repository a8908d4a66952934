package wal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strconv"
	"strings"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// docs/internals/wal-format.md describes the byte layout. Change both together.
const (
	formatVersion = 4

	headerMagic = "CHRONWAL"
	headerSize  = 4096 // one page, so that the first block begins on a page

	// These are the offsets of the fields in a file's header. The anchor has the first two in the same places.
	headerVersionAt  = 8
	headerChecksumAt = 12
	headerSeqAt      = 16
	headerTagAt      = 20

	// blockAlign is the alignment of blocks. Each begins on a page of its own, so that a durable
	// page is never written again, and that the kernel need not read the rest of a page from a
	// recycled file before a write.
	blockAlign = 4096
	blockMagic = 0x42574843 // "CHWB"
	frameSize  = 64
	recordSize = 48

	// indexEntrySize is the size of one group's entry in the body of a KindIndex record.
	indexEntrySize = 16

	maxDirBytes  = 64 << 20
	maxEntrySize = 1<<29 - 1

	nameDigits  = 10 // of the sequence number in a file's name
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
	names := [...]string{
		"?", "entry", "hard-state", "checkpoint", "install",
		"full-begin", "full-entry", "full-end", "remove", "create", "index", "placed",
	}
	if int(k) < len(names) {
		return names[k]
	}
	return "kind-" + strconv.Itoa(int(k))
}

// hasEntryBody says whether the body of such a record is the data of a Raft entry.
func (k Kind) hasEntryBody() bool { return k == KindEntry || k == KindFullEntry }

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

// fileName returns the path of the log file with a sequence number.
func fileName(dir string, seq uint32) string {
	return filepath.Join(dir, fmt.Sprintf("%0*d%s", nameDigits, seq, fileSuffix))
}

// spareName returns the path that this file has while it waits to be reused.
func spareName(dir string, seq uint32) string {
	return filepath.Join(dir, fmt.Sprintf("%0*d%s", nameDigits, seq, spareSuffix))
}

// parseName returns the sequence number in the name of a log file. ok is false for any other name.
func parseName(name string) (seq uint32, ok bool) {
	digits, found := strings.CutSuffix(name, fileSuffix)
	if !found || len(digits) != nameDigits {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 10, 32)
	return uint32(n), err == nil && n > 0
}

// isSpare reports whether the log gives this name to a file that is to be reused.
func isSpare(name string) bool {
	if name == newSpare {
		return true
	}
	number, found := strings.CutSuffix(name, spareSuffix)
	return found && IsFile(number+fileSuffix)
}

// encodeHeader returns the first page of a file.
func encodeHeader(seq uint32, tag uint64) []byte {
	b := make([]byte, headerSize)
	copy(b, headerMagic)
	le.PutUint32(b[headerVersionAt:], formatVersion)
	le.PutUint32(b[headerSeqAt:], seq)
	le.PutUint64(b[headerTagAt:], tag)
	le.PutUint32(b[headerChecksumAt:], headerChecksum(b))
	return b
}

// headerChecksum returns the checksum of a file's header or of the anchor. It covers all bytes except its own four.
func headerChecksum(b []byte) uint32 {
	crc := crc32.Checksum(b[:headerChecksumAt], castagnoli)
	return crc32.Update(crc, castagnoli, b[headerChecksumAt+4:])
}

// checkHeader verifies a file's first page. It returns ErrNewerFormat if the header is intact and
// has a newer version. Later formats must keep the positions of magic, version and checksum.
func checkHeader(b []byte, seq uint32) error {
	if len(b) < headerSize || string(b[:len(headerMagic)]) != headerMagic {
		return fmt.Errorf("no log file header")
	}
	if le.Uint32(b[headerChecksumAt:]) != headerChecksum(b[:headerSize]) {
		return fmt.Errorf("header checksum does not match")
	}
	if version := le.Uint32(b[headerVersionAt:]); version > formatVersion {
		return fmt.Errorf("%w: version %d, this server knows %d; start it with the version that wrote it",
			ErrNewerFormat, version, formatVersion)
	}
	if got := le.Uint32(b[headerSeqAt:]); got != seq {
		return fmt.Errorf("header says file %d", got)
	}
	return nil
}

// putFrame writes the frame to the first frameSize bytes of b. The rest of b must be the block's directory, because the
// checksum covers it.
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

	le.PutUint32(b[4:], frameChecksum(b, seq, off))
}

// parseFrame decodes a frame whose block may have up to maxLen bytes. It does not verify the
// checksum, which also covers the directory: see checkFrame.
func parseFrame(b []byte, maxLen int64) (frame, bool) {
	if len(b) < frameSize || le.Uint32(b) != blockMagic {
		return frame{}, false
	}

	f := frame{
		blockLen: le.Uint32(b[8:]),
		dirLen:   le.Uint32(b[12:]),
		count:    le.Uint32(b[16:]),
		durable:  pos(le.Uint64(b[24:])),
		prev:     pos(le.Uint64(b[32:])),
		first:    uint32(le.Uint64(b[40:])),
		tag:      le.Uint64(b[48:]),
	}

	blockFits := int64(f.blockLen) <= maxLen
	dirFits := f.dirLen <= maxDirBytes && frameSize+uint64(f.dirLen) <= uint64(f.blockLen)
	recordsFit := uint64(f.count)*recordSize <= uint64(f.dirLen)
	return f, blockFits && dirFits && recordsFit
}

// checkFrame verifies the checksum of a block's frame and directory.
func checkFrame(head []byte, seq uint32, off int64) bool {
	return le.Uint32(head[4:]) == frameChecksum(head, seq, off)
}

// frameChecksum returns the checksum of a block's frame and directory, without the magic and the checksum itself.
func frameChecksum(head []byte, seq uint32, off int64) uint32 {
	return crc32.Update(seedCRC(seq, off), castagnoli, head[8:])
}

// appendRecord appends a record to a directory.
func appendRecord(dir []byte, r *record) []byte {
	var b [recordSize]byte
	b[0] = byte(r.kind)
	b[1] = r.flag
	le.PutUint16(b[2:], uint16(len(r.inline)))
	le.PutUint32(b[4:], r.bodyLen)
	le.PutUint32(b[8:], r.bodyCRC)
	le.PutUint64(b[16:], r.group)
	le.PutUint64(b[24:], r.seq)
	le.PutUint64(b[32:], r.index)
	le.PutUint64(b[40:], r.term)

	dir = append(dir, b[:]...)
	return append(dir, r.inline...)
}

// parseDir decodes a directory whose checksum is right, and appends its records to into. An error means that its writer
// did not follow the format.
func parseDir(dir []byte, f frame, into []record) ([]record, error) {
	bodyBytesLeft := uint64(f.blockLen) - frameSize - uint64(f.dirLen)
	for range f.count {
		if len(dir) < recordSize {
			return nil, fmt.Errorf("directory is too short")
		}
		r := record{
			kind:    Kind(dir[0]),
			flag:    dir[1],
			bodyLen: le.Uint32(dir[4:]),
			bodyCRC: le.Uint32(dir[8:]),
			group:   le.Uint64(dir[16:]),
			seq:     le.Uint64(dir[24:]),
			index:   le.Uint64(dir[32:]),
			term:    le.Uint64(dir[40:]),
		}

		inlineEnd := recordSize + int(le.Uint16(dir[2:]))
		if len(dir) < inlineEnd || uint64(r.bodyLen) > bodyBytesLeft {
			return nil, fmt.Errorf("record exceeds its block")
		}
		r.inline = dir[recordSize:inlineEnd]

		into = append(into, r)
		bodyBytesLeft -= uint64(r.bodyLen)
		dir = dir[inlineEnd:]
	}
	return into, nil
}

// decodeIndexEntry decodes the first indexEntrySize bytes of b: a group, and the number of its latest record.
func decodeIndexEntry(b []byte) (group, latest uint64) { return le.Uint64(b), le.Uint64(b[8:]) }

const (
	hardStateSize = 24
	markSize      = 8
)

// encodeHardState encodes hs, followed by the group's mark (see caching.go) unless the mark is 0.
func encodeHardState(hs *raftpb.HardState, mark uint64) []byte {
	b := make([]byte, hardStateSize, hardStateSize+markSize)
	le.PutUint64(b[0:], hs.GetTerm())
	le.PutUint64(b[8:], hs.GetVote())
	le.PutUint64(b[16:], hs.GetCommit())

	if mark != 0 {
		b = le.AppendUint64(b, mark)
	}
	return b
}

// decodeMark returns the mark that follows an encoded hard state, or 0 if there is none.
func decodeMark(b []byte) uint64 {
	if len(b) < hardStateSize+markSize {
		return 0
	}
	return le.Uint64(b[hardStateSize:])
}

func decodeHardState(b []byte) (*raftpb.HardState, bool) {
	if len(b) < hardStateSize {
		return nil, false
	}
	return newHardState(le.Uint64(b), le.Uint64(b[8:]), le.Uint64(b[16:])), true
}

// A base is the body of a record with a checkpoint. It has these parts:
//
//  1. The lengths of the next two parts.
//  2. The group's Damage, if it is corrupt: the offset, the file's name with its length, and the reason.
//  3. The ConfState.
//  4. Checkpoint.Local with its length, unless it is empty.
//  5. Checkpoint.State.
const (
	lengthSize = 4 // of each of those lengths
	// hasLocal is set in the length of a ConfState that is followed by Checkpoint.Local.
	hasLocal = 1 << 31
)

// encodeBase returns the base for a checkpoint. d is nil unless the group is corrupt.
func encodeBase(cp *Checkpoint, d *Damage) ([]byte, error) {
	conf, err := proto.Marshal(raftpb.EnsureConfState(proto.CloneOf(cp.ConfState))) // The format has AutoLeave also if it is false.
	if err != nil {
		return nil, fmt.Errorf("wal: encode ConfState: %w", err)
	}
	confLen := uint32(len(conf))
	if len(cp.Local) > 0 {
		confLen |= hasLocal
	}
	damage := encodeDamage(d)

	b := make([]byte, 0, 3*lengthSize+len(damage)+len(conf)+cp.size())
	b = le.AppendUint32(b, uint32(len(damage)))
	b = le.AppendUint32(b, confLen)
	b = append(b, damage...)
	b = append(b, conf...)
	if len(cp.Local) > 0 {
		b = le.AppendUint32(b, uint32(len(cp.Local)))
		b = append(b, cp.Local...)
	}
	return append(b, cp.State...), nil
}

// decodeBase decodes the output of encodeBase. The checkpoint keeps no reference to b. With an error it has the parts
// that could be decoded.
func decodeBase(b []byte, index, term uint64) (Checkpoint, *Damage, error) {
	cp := Checkpoint{Index: index, Term: term, ConfState: &raftpb.ConfState{}}
	if len(b) < 2*lengthSize {
		return cp, nil, fmt.Errorf("checkpoint body of %d bytes", len(b))
	}
	damageLen := uint64(le.Uint32(b))
	confLenField := le.Uint32(b[lengthSize:])
	confEnd := damageLen + uint64(confLenField&^hasLocal)

	b = b[2*lengthSize:]
	if confEnd > uint64(len(b)) {
		return cp, nil, fmt.Errorf("checkpoint body is too short")
	}
	if err := proto.Unmarshal(b[damageLen:confEnd], cp.ConfState); err != nil {
		return cp, nil, fmt.Errorf("ConfState: %w", err)
	}

	state := b[confEnd:]
	if confLenField&hasLocal != 0 {
		local, rest, ok := cutField(state)
		if !ok {
			return cp, nil, fmt.Errorf("local part is too short")
		}
		cp.Local = append([]byte(nil), local...)
		state = rest
	}
	cp.State = append([]byte(nil), state...)

	damage, err := decodeDamage(b[:damageLen])
	return cp, damage, err
}

// encodeDamage returns no bytes for nil.
func encodeDamage(d *Damage) []byte {
	if d == nil {
		return nil
	}

	b := le.AppendUint64(nil, uint64(d.Offset))
	b = le.AppendUint32(b, uint32(len(d.File)))
	b = append(b, d.File...)
	return append(b, d.Reason...)
}

// decodeDamage decodes the output of encodeDamage.
func decodeDamage(b []byte) (*Damage, error) {
	const offsetSize = 8
	if len(b) == 0 {
		return nil, nil
	}

	file, reason, ok := cutField(b[min(offsetSize, len(b)):])
	if !ok {
		return nil, fmt.Errorf("damage note is too short")
	}
	return &Damage{Offset: int64(le.Uint64(b)), File: string(file), Reason: string(reason)}, nil
}

// cutField splits b after a field that begins with its length. ok is false if b is too short.
func cutField(b []byte) (field, rest []byte, ok bool) {
	if len(b) < lengthSize {
		return nil, nil, false
	}

	end := lengthSize + uint64(le.Uint32(b))
	if end > uint64(len(b)) {
		return nil, nil, false
	}
	return b[lengthSize:end], b[end:], true
}

// alignUp rounds n up to a multiple of blockAlign.
func alignUp(n int64) int64 { return (n + blockAlign - 1) &^ (blockAlign - 1) }
