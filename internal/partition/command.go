package partition

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

// A command is a raft entry that holds no record batch. Byte 16 tells the two apart: there a batch
// has its magic, 2, and a command has 0x80. Both have their length at byte 8. Big endian:
//
//	 0  int64   argument
//	8  int32   length of the part after byte 12
//	12  int32   leader epoch
//	16  uint8   0x80
//	17  uint8   kind
//	18  uint16  0
//	20          the body, if its kind has one
//	    uint32  CRC-32C of the bytes before
const (
	commandSize  = 24
	commandMark  = 0x80
	markPosition = 16
)

type commandKind uint8

const (
	// commandLogStart moves the log start to the argument, an offset.
	commandLogStart commandKind = 1
	// commandExpireProducers forgets producers whose last batch is at or below the argument, a raft
	// index.
	commandExpireProducers commandKind = 2
	// commandShare changes share groups. The body has the operations (package share), and the
	// argument is the term in which they were made.
	commandShare commandKind = 3
	// commandAdopt adds records that an unfinished catch-up has left in the segments to the applied state (TakeOver).
	// The argument is the offset at which these records end. No other replica applies it, because all later members
	// begin with a snapshot.
	commandAdopt commandKind = 4
	// commandList replaces the list of objects. The body has the version that it replaces, as a
	// varint, and the new objformat.List. The argument is the leader's term.
	commandList commandKind = 8
	// commandImport is a step of a restore. The body has an Import as a line of JSON, and its
	// batches. The argument is the leader's term.
	commandImport commandKind = 9
	// commandMirror replaces the MirrorState. The body has a mirrorChange in JSON.
	commandMirror commandKind = 20
)

type command struct {
	kind commandKind
	arg  int64
	// change, if set, is the command's effect on the applied state. Partition.mu is held for it.
	change func(*state)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func isCommand(data []byte) bool {
	return len(data) > markPosition && data[markPosition] == commandMark
}

func (c command) encode(epoch int32, body ...byte) []byte {
	b := make([]byte, 0, commandSize+len(body))
	b = binary.BigEndian.AppendUint64(b, uint64(c.arg))
	b = binary.BigEndian.AppendUint32(b, uint32(commandSize-12+len(body)))
	b = binary.BigEndian.AppendUint32(b, uint32(epoch))
	b = append(append(b, commandMark, byte(c.kind), 0, 0), body...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeCommand decodes and checks a command. An unknown kind is an error and must not be skipped, because other
// replicas may know that kind and would apply it.
func decodeCommand(b []byte) (command, error) {
	if len(b) < commandSize || !isCommand(b) || int(binary.BigEndian.Uint32(b[8:])) != len(b)-12 || b[18] != 0 || b[19] != 0 {
		return command{}, fmt.Errorf("%w: frame of %d bytes", errCommand, len(b))
	}
	if crc := crc32.Checksum(b[:len(b)-4], castagnoli); crc != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return command{}, fmt.Errorf("%w: CRC", errCommand)
	}
	c := command{kind: commandKind(b[17]), arg: int64(binary.BigEndian.Uint64(b))}
	switch c.kind {
	case commandList, commandImport, commandMirror:
		return c, nil
	case commandLogStart, commandExpireProducers, commandShare, commandAdopt:
		if c.arg < 0 || (c.kind == commandShare) != (len(b) > commandSize) {
			return command{}, fmt.Errorf("%w: negative argument, or wrong length", errCommand)
		}
		return c, nil
	}
	return command{}, fmt.Errorf("%w: kind %d; a newer version of the program wrote it", errCommand, c.kind)
}

// commandBody returns the body of a command that decodeCommand has accepted.
func commandBody(b []byte) []byte { return b[20 : len(b)-4] }
