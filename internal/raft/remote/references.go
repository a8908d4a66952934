package remote

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// The body of a transport.KindReferences is a MsgApp as a protocol buffer. The data of each of its entries is:
//
//	CRC-32C of the original data (4 bytes) | piece | piece | ...
//
// A piece is a length and so many bytes of the original, and then a reference: size, object and position. These four
// numbers are varints. Only the last piece has no reference.
const checksumBytes = 4

// reference names bytes in the section of an object that the receiver has downloaded.
type reference struct{ object, from, size uint64 }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// CannotExpand is the message of a log line that no fault of a bucket, a network or a node may cause.
const CannotExpand = "dropping an append whose references can't be expanded"

var (
	errGone      = errors.New("the records are gone")
	errMalformed = errors.New("the references are malformed")
	errDiffers   = errors.New("the entry differs from its original")
)

// Replace returns the envelope to send to a node in place of env. It changes none of env's bytes.
func (s *Service) Replace(node int32, env transport.Envelope) transport.Envelope {
	hasEntries := env.Kind == transport.KindRaft && env.Raft.GetType() == raftpb.MsgApp && len(env.Raft.Entries) > 0
	if !hasEntries || !s.cfg.Applies(env.Group, node) {
		return env
	}

	to := link{env.Group, node}
	body, replaced := encodeAppend(env.Raft, func(records []byte) (reference, bool) { return s.offers.take(to, records) })
	s.Counters.BucketBytes.Add(int64(replaced))
	s.Counters.DirectBytes.Add(int64(env.PayloadBytes() - replaced))
	if replaced == 0 {
		return env
	}
	return transport.Envelope{Kind: transport.KindReferences, Group: env.Group, From: env.From, To: env.To, Body: body}
}

// piece is a part of an entry: bytes that travel as they are, and then records that the follower has.
type piece struct {
	literal []byte
	at      reference
}

// encodeAppend returns the body for an append, and the number of bytes that references replace in it. If that is 0,
// there is no body.
func encodeAppend(m *raftpb.Message, find func(records []byte) (reference, bool)) (body []byte, replaced int) {
	pieces := make([][]piece, len(m.Entries))
	for i := range m.Entries {
		pieces[i] = split(m.Entries[i].Data, find)
		for _, p := range pieces[i] {
			replaced += int(p.at.size)
		}
	}
	if replaced == 0 {
		return nil, 0
	}

	// The log and the appends to other followers share m's entries, so they stay as they are. Zero fields are sent too.
	encoded := &raftpb.Message{
		Type: m.Type, To: m.To, From: m.From, Term: m.Term, LogTerm: new(m.GetLogTerm()), Index: new(m.GetIndex()),
		Commit: new(m.GetCommit()), Vote: new(m.GetVote()), Reject: new(m.GetReject()), RejectHint: new(m.GetRejectHint()),
	}
	for i, e := range m.Entries {
		data := encodeEntry(e.Data, pieces[i])
		encoded.Entries = append(encoded.Entries, &raftpb.Entry{Type: e.GetType().Enum(), Term: e.Term, Index: e.Index, Data: data})
	}
	body, err := proto.Marshal(encoded)
	if err != nil {
		return nil, 0
	}
	return body, replaced
}

// A record batch has its length at lengthAt, which counts the bytes from lengthEnd on.
const lengthAt, lengthEnd = 8, 12

// split divides an entry at the records that find knows. It takes the entry for a series of batches. If it is something
// else, find knows none of its parts, or they are the same bytes all the same.
func split(data []byte, find func(records []byte) (reference, bool)) (pieces []piece) {
	literalFrom := 0
	for at := 0; len(data)-at > record.BatchOverhead; {
		size := lengthEnd + int64(binary.BigEndian.Uint32(data[at+lengthAt:]))
		if size < record.BatchOverhead || size > int64(len(data)-at) {
			break
		}

		recordsFrom := at + record.BatchOverhead
		at += int(size)
		ref, found := find(data[recordsFrom:at])
		if found {
			pieces = append(pieces, piece{literal: data[literalFrom:recordsFrom], at: ref})
			literalFrom = at
		}
	}
	return append(pieces, piece{literal: data[literalFrom:]})
}

func encodeEntry(original []byte, pieces []piece) []byte {
	out := binary.BigEndian.AppendUint32(nil, crc32.Checksum(original, castagnoli))
	for i, p := range pieces {
		out = binary.AppendUvarint(out, uint64(len(p.literal)))
		out = append(out, p.literal...)
		if i < len(pieces)-1 {
			out = binary.AppendUvarint(out, p.at.size)
			out = binary.AppendUvarint(out, p.at.object)
			out = binary.AppendUvarint(out, p.at.from)
		}
	}
	return out
}

// Expand returns the append that a leader's transport.KindReferences stands for, or false if it must be dropped. A nil
// service drops all of them.
func (s *Service) Expand(leader int32, env transport.Envelope) (transport.Envelope, bool) {
	if s == nil {
		return transport.Envelope{}, false
	}

	m, err := decodeAppend(env.Body, func(r reference) ([]byte, bool) { return s.downloads.take(leader, r) })
	if err == nil {
		return transport.Envelope{Kind: transport.KindRaft, Group: env.Group, From: env.From, To: env.To, Raft: m}, true
	}

	// The records are gone if the node has restarted, or if the append was long on its way.
	if !errors.Is(err, errGone) {
		s.cfg.Logger.Error(CannotExpand, "peer", leader, "error", err)
	}
	return transport.Envelope{}, false
}

func decodeAppend(body []byte, resolve func(reference) ([]byte, bool)) (m *raftpb.Message, err error) {
	m = &raftpb.Message{}
	if err := proto.Unmarshal(body, m); err != nil || m.GetType() != raftpb.MsgApp {
		return m, errMalformed
	}

	for i := range m.Entries {
		m.Entries[i].Data, err = decodeEntry(m.Entries[i].Data, resolve)
		if err != nil {
			return m, err
		}
	}
	return m, nil
}

// decodeEntry undoes encodeEntry. The result is in new memory, so that it does not keep a section there.
func decodeEntry(encoded []byte, resolve func(reference) ([]byte, bool)) ([]byte, error) {
	if len(encoded) < checksumBytes {
		return nil, errMalformed
	}

	var parts [][]byte
	r := pieceReader{rest: encoded[checksumBytes:]}
	for {
		parts = append(parts, r.literal())
		if len(r.rest) == 0 {
			break
		}

		at := reference{size: r.number(), object: r.number(), from: r.number()}
		records, found := resolve(at)
		if !found {
			return nil, errGone
		}
		parts = append(parts, records)
	}
	if r.malformed {
		return nil, errMalformed
	}

	data := bytes.Join(parts, nil)
	if crc32.Checksum(data, castagnoli) != binary.BigEndian.Uint32(encoded) {
		return nil, errDiffers
	}
	if len(data) == 0 {
		return nil, nil // That is how the transport delivers an empty entry.
	}
	return data, nil
}

// pieceReader reads pieces. After malformed input, it has nothing left.
type pieceReader struct {
	rest      []byte
	malformed bool
}

func (r *pieceReader) number() uint64 {
	value, length := binary.Uvarint(r.rest)
	if length <= 0 {
		*r = pieceReader{malformed: true}
		return 0
	}

	r.rest = r.rest[length:]
	return value
}

func (r *pieceReader) literal() []byte {
	length := r.number()
	if length > uint64(len(r.rest)) {
		*r = pieceReader{malformed: true}
		return nil
	}

	literal := r.rest[:length]
	r.rest = r.rest[length:]
	return literal
}
