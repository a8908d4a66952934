package state

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/backlog"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// A command is a raft entry that holds no record batch. Byte 16 tells the two apart: there a batch
// has its magic, 2, and a command has 0x80. Both have their length at byte 8. Big endian:
//
//	00  int64   argument
//	08  int32   length of the part after byte 12
//	12  int32   leader epoch
//	16  uint8   0x80
//	17  uint8   kind
//	18  uint16  0
//	20          the body, if its kind has one
//	    uint32  CRC-32C of the bytes before
const (
	lengthPosition  = 8
	epochPosition   = 12
	markPosition    = 16
	kindPosition    = 17
	paddingPosition = 18
	bodyPosition    = 20

	commandSize = bodyPosition + crc32.Size // without a body
	commandMark = 0x80
)

// CommandKind says what a command does.
type CommandKind uint8

const (
	// CommandNone is the kind of the zero command. It is never written to the log.
	CommandNone CommandKind = 0
	// CommandLogStart moves the log start to the argument, an offset.
	CommandLogStart CommandKind = 1
	// CommandExpireProducers forgets producers whose last batch is at or below the argument, a raft
	// index.
	CommandExpireProducers CommandKind = 2
	// CommandShare changes share groups. The body has the operations (package share), and the
	// argument is the term in which they were made.
	CommandShare CommandKind = 3
	// CommandAdopt adds records that an unfinished catch-up has left in the segments to the applied state.
	// The argument is the offset at which these records end. No other replica applies it, because all later members
	// begin with a snapshot.
	CommandAdopt CommandKind = 4
	// CommandList replaces the list of objects. The body has the version that it replaces, as a
	// varint, and the new objformat.List. The argument is the leader's term.
	CommandList CommandKind = 8
	// CommandImport is a step of a restore. The body has a partition.Import as a line of JSON, and its
	// batches. The argument is the leader's term.
	CommandImport CommandKind = 9
	// CommandMirror replaces the MirrorState. The body has a mirrorChange in JSON.
	CommandMirror CommandKind = 20
)

// Command is a command without its body.
type Command struct {
	Kind CommandKind
	Arg  int64
}

// IsCommand reports whether an entry's data is a command.
func IsCommand(data []byte) bool {
	return len(data) > markPosition && data[markPosition] == commandMark
}

// BatchData returns the record batches of an entry, nil if it is nil or of another kind.
func BatchData(e *raftpb.Entry) []byte {
	if e.GetType() != raftpb.EntryNormal || IsCommand(e.GetData()) {
		return nil
	}
	return e.GetData()
}

// Encode returns the data of an entry with the command.
func (c Command) Encode(epoch int32, body ...byte) []byte {
	b := make([]byte, 0, commandSize+len(body))
	b = binary.BigEndian.AppendUint64(b, uint64(c.Arg))
	b = binary.BigEndian.AppendUint32(b, uint32(commandSize-epochPosition+len(body)))
	b = binary.BigEndian.AppendUint32(b, uint32(epoch))
	b = append(b, commandMark, byte(c.Kind), 0, 0)
	b = append(b, body...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// DecodeCommand decodes and checks a command. An unknown kind is an error and must not be skipped, because other
// replicas may know that kind and would apply it.
func DecodeCommand(b []byte) (Command, error) {
	if !hasCommandFrame(b) {
		return Command{}, fmt.Errorf("%w: frame of %d bytes", ErrCommand, len(b))
	}
	crcPosition := len(b) - crc32.Size
	if crc32.Checksum(b[:crcPosition], castagnoli) != binary.BigEndian.Uint32(b[crcPosition:]) {
		return Command{}, fmt.Errorf("%w: CRC", ErrCommand)
	}

	c := Command{Kind: CommandKind(b[kindPosition]), Arg: int64(binary.BigEndian.Uint64(b))}
	switch c.Kind {
	case CommandList, CommandImport, CommandMirror:
		return c, nil
	case CommandLogStart, CommandExpireProducers, CommandShare, CommandAdopt:
		hasBody := len(b) > commandSize
		needsBody := c.Kind == CommandShare
		if c.Arg < 0 || hasBody != needsBody {
			return Command{}, fmt.Errorf("%w: negative argument, or wrong length", ErrCommand)
		}
		return c, nil
	}
	return Command{}, fmt.Errorf("%w: kind %d; a newer version of the program wrote it", ErrCommand, c.Kind)
}

// hasCommandFrame reports whether b has the mark, the length and the padding of a command.
func hasCommandFrame(b []byte) bool {
	if len(b) < commandSize || !IsCommand(b) {
		return false
	}
	length := int(binary.BigEndian.Uint32(b[lengthPosition:]))
	padding := binary.BigEndian.Uint16(b[paddingPosition:])
	return length == len(b)-epochPosition && padding == 0
}

// CommandBody returns the body of a command that DecodeCommand has accepted.
func CommandBody(b []byte) []byte { return b[bodyPosition : len(b)-crc32.Size] }

// ToHighWatermark is the argument with which a proposed CommandLogStart deletes all records.
const ToHighWatermark = -1

// CommandProposal is a command on its way into the log.
type CommandProposal struct {
	backlog.Ticket
	Kind    CommandKind
	Arg     int64
	Body    []byte
	Respond func(error) // may be nil

	Always bool // CommandExpireProducers is written even if it changes nothing: see Machine.Expiry
	Urgent bool // CommandLogStart does not wait for the end of a Cut
}

// Size implements multiraft.Proposal.
func (c *CommandProposal) Size() int { return commandSize + len(c.Body) }

// Done implements multiraft.Proposal.
func (c *CommandProposal) Done(err error) {
	c.Release(err == nil)
	if c.Respond != nil {
		c.Respond(err)
	}
}

// decide checks a command against the applied state, and returns the one to propose. It returns
// the zero command if there is nothing to change. mu is held.
func (m *Machine) decide(c *CommandProposal) (Command, error) {
	arg := c.Arg
	switch c.Kind {
	case CommandLogStart:
		if arg == ToHighWatermark {
			arg = m.applied.End
		}
		if arg > m.applied.End {
			return Command{}, &OffsetOutOfRangeError{Offset: arg, Start: m.applied.Start, End: m.applied.End}
		}
		if arg <= m.applied.Start {
			return Command{}, nil
		}
	case CommandShare:
		if uint64(arg) != m.overlay.term {
			// The locks of the command's term are gone, and other members may hold the records.
			return Command{}, multiraft.ErrNotLeader
		}
	case CommandList, CommandImport:
		if uint64(arg) != m.overlay.term {
			return Command{}, multiraft.ErrNotLeader
		}
	case CommandExpireProducers:
		oldest := m.applied.Producers.OldestIndex()
		expiresNone := oldest == 0 || oldest > uint64(arg)
		if expiresNone && !c.Always {
			return Command{}, nil
		}
	}
	return Command{Kind: c.Kind, Arg: arg}, nil
}
