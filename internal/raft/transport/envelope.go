package transport

import (
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// An envelope in a frame's header:
//
//	code | group | from | to | (raft) mask, the fields it names, in the mask's order | (others) body length
//
// code is the Kind, or raftCode plus the raft message type. All numbers are varints, so that a
// heartbeat takes about ten bytes while terms and indexes are small. The payload has the context,
// the snapshot's data and the entries, in this order; for other kinds it has the body.
const (
	raftCode = 0x40

	hasTerm       = 1 << 0
	hasIndex      = 1 << 1
	hasCommit     = 1 << 2
	hasLogTerm    = 1 << 3
	hasReject     = 1 << 4 // the bit is the value; there is no field
	hasRejectHint = 1 << 5
	hasContext    = 1 << 6
	hasEntries    = 1 << 7
	hasSnapshot   = 1 << 8
	hasVote       = 1 << 9
	maskBound     = 1 << 10

	entryTypeMask = 0x03
	entryHasTerm  = 0x04 // otherwise the term is that of the entry before; for the first entry, the message's
	entryHasIndex = 0x08 // otherwise the index is one more than that of the entry before; for the first entry, than the message's
	entryBound    = 0x10
	minEntryBytes = 2

	envelopeOverhead = 128 // what an envelope counts for besides its bytes
	entryOverhead    = 128 // memory that an entry takes besides its data
)

// crossesNetwork reports whether one node may send another a raft message of this type. The other
// types are for a replica's own storage and clock. A peer that sends one has a bug or is not a
// Chronik node.
func crossesNetwork(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgProp, raftpb.MsgApp, raftpb.MsgAppResp, raftpb.MsgVote, raftpb.MsgVoteResp, raftpb.MsgSnap,
		raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, raftpb.MsgTransferLeader, raftpb.MsgTimeoutNow,
		raftpb.MsgReadIndex, raftpb.MsgReadIndexResp, raftpb.MsgPreVote, raftpb.MsgPreVoteResp:
		return true
	default:
		return false
	}
}

// isBulk reports whether an envelope is sent on the bulk stream. Messages that may be large are. So
// are all MsgApps, even empty ones, so that those of a Raft group keep their order.
func (e *Envelope) isBulk() bool {
	switch e.Kind {
	case KindRaft:
		return e.Raft.GetType() == raftpb.MsgApp || e.Raft.GetType() == raftpb.MsgSnap || e.Raft.GetType() == raftpb.MsgProp
	case KindDeltaChunk, KindProbe, KindReferences:
		return true
	default:
		return false
	}
}

// isSnapshot reports whether an envelope offers a snapshot. The loss of such an envelope must
// always be reported.
func (e *Envelope) isSnapshot() bool { return e.Kind == KindRaft && e.Raft.GetType() == raftpb.MsgSnap }

// size returns how many bytes an envelope counts for in limits.
func (e *Envelope) size() int {
	n := envelopeOverhead + len(e.Body)
	if e.Kind != KindRaft {
		return n
	}
	n += len(e.Raft.Context) + len(e.Raft.Entries)*entryOverhead
	for i := range e.Raft.Entries {
		n += len(e.Raft.Entries[i].Data)
	}
	if s := e.Raft.Snapshot; s != nil {
		n += len(s.Data) + 16*len(s.GetMetadata().GetConfState().GetVoters())
	}
	return n
}

// sendable reports whether appendEnvelope can encode e.
func (e *Envelope) sendable() bool {
	const entryHeaderBytes = 32 // at most: the flags and three numbers
	if e.size() > MaxBodyBytes || len(e.Raft.GetEntries()) > maxHeaderBytes/entryHeaderBytes {
		return false
	}
	if e.Kind == KindRaft {
		return crossesNetwork(e.Raft.GetType()) && len(e.Raft.Responses) == 0
	}
	return e.Kind > KindRaft && e.Kind < raftCode
}

// encodeEnvelopes encodes envs as one frame. Each of them must be sendable.
func encodeEnvelopes(w *frameWriter, envs []Envelope) (mem.BufferSlice, error) {
	w.begin(frameEnvelopes)
	for i := range envs {
		if err := appendEnvelope(w, &envs[i]); err != nil {
			return nil, err
		}
	}
	return w.finish(), nil
}

func appendEnvelope(w *frameWriter, e *Envelope) error {
	code := byte(e.Kind)
	if e.Kind == KindRaft {
		code = raftCode | byte(e.Raft.GetType())
	}
	w.byte(code)
	w.uvarint(e.Group)
	w.uvarint(e.From)
	w.uvarint(e.To)
	if e.Kind != KindRaft {
		w.uvarint(uint64(len(e.Body)))
		w.data(e.Body)
		return nil
	}
	return appendRaft(w, e)
}

func raftMask(m *raftpb.Message) (mask uint64) {
	set := func(bit uint64, is bool) {
		if is {
			mask |= bit
		}
	}
	set(hasTerm, m.GetTerm() != 0)
	set(hasIndex, m.GetIndex() != 0)
	set(hasCommit, m.GetCommit() != 0)
	set(hasLogTerm, m.GetLogTerm() != 0)
	set(hasReject, m.GetReject())
	set(hasRejectHint, m.GetRejectHint() != 0)
	set(hasContext, len(m.Context) > 0)
	set(hasEntries, len(m.Entries) > 0)
	set(hasSnapshot, m.Snapshot != nil)
	set(hasVote, m.GetVote() != 0)
	return mask
}

func appendRaft(w *frameWriter, env *Envelope) error {
	m := env.Raft
	w.uvarint(raftMask(m))
	for _, v := range [...]uint64{m.GetTerm(), m.GetIndex(), m.GetCommit(), m.GetLogTerm(), m.GetRejectHint()} {
		if v != 0 {
			w.uvarint(v)
		}
	}
	if len(m.Context) > 0 {
		w.uvarint(uint64(len(m.Context)))
		w.data(m.Context)
	}
	if s := m.Snapshot; s != nil {
		meta, err := proto.Marshal(raftpb.EnsureSnapshotMetadata(proto.CloneOf(s.Metadata))) // Zero fields are sent too.
		if err != nil {
			return err
		}
		w.uvarint(uint64(len(meta)))
		w.bytes(meta)
		w.uvarint(uint64(len(s.Data)))
		w.data(s.Data)
	}
	if m.GetVote() != 0 {
		w.uvarint(m.GetVote())
	}
	if len(m.Entries) == 0 {
		return nil
	}
	w.uvarint(uint64(len(m.Entries)))
	term, index := m.GetTerm(), m.GetIndex()
	for i := range m.Entries {
		e := m.Entries[i]
		index++
		flags := byte(e.GetType()) & entryTypeMask
		if e.GetTerm() != term {
			flags |= entryHasTerm
		}
		if e.GetIndex() != index {
			flags |= entryHasIndex
		}
		w.byte(flags)
		if e.GetTerm() != term {
			w.uvarint(e.GetTerm())
			term = e.GetTerm()
		}
		if e.GetIndex() != index {
			w.uvarint(e.GetIndex())
			index = e.GetIndex()
		}
		w.uvarint(uint64(len(e.Data)))
		if env.presummed {
			w.summedEntry(e.Data, env.entryCRC)
		} else {
			w.entry(e.Data)
		}
	}
	return nil
}

// envelopeDecoder decodes frames of envelopes. It reuses its memory from frame to frame.
type envelopeDecoder struct {
	r       frameReader
	envs    []Envelope
	lengths []int // of the entries of the envelope that is being decoded
}

// decode decodes a frame. The slice is valid until the next call. The bytes that its envelopes
// refer to are new memory, allocated for each envelope, so that an entry that is kept does not keep
// the bytes of other messages. The caller still owns data.
func (d *envelopeDecoder) decode(data mem.BufferSlice) ([]Envelope, error) {
	clear(d.envs) // the last frame's entries can be freed
	d.envs = d.envs[:0]
	if err := d.r.begin(data); err != nil {
		return nil, err
	}
	if d.r.kind != frameEnvelopes {
		return nil, frameErrorf("kind %d on a stream of envelopes", d.r.kind)
	}
	for len(d.r.hdr) > 0 {
		d.envs = append(d.envs, Envelope{})
		if err := d.envelope(&d.envs[len(d.envs)-1]); err != nil {
			return nil, err
		}
	}
	if err := d.r.end(); err != nil {
		return nil, err
	}
	return d.envs, nil
}

// release drops the references to the last frame's messages, so that their memory can be freed.
func (d *envelopeDecoder) release() {
	clear(d.envs)
	if cap(d.envs) > 16<<10 {
		d.envs = nil
	}
}

func (d *envelopeDecoder) envelope(e *Envelope) error {
	code, err := d.r.byte()
	if err != nil {
		return err
	}
	for _, p := range [...]*uint64{&e.Group, &e.From, &e.To} {
		if *p, err = d.r.uvarint(); err != nil {
			return err
		}
	}
	if code&raftCode == 0 {
		e.Kind = Kind(code)
		if e.Kind <= KindRaft || e.Kind >= raftCode {
			return frameErrorf("envelope kind %d", code)
		}
		n, err := d.r.length(0)
		if err != nil {
			return err
		}
		e.Body = d.r.take(n)
		return nil
	}
	e.Kind = KindRaft
	e.Raft = &raftpb.Message{Type: new(raftpb.MessageType(code &^ raftCode)), From: new(e.From), To: new(e.To)}
	if !crossesNetwork(e.Raft.GetType()) {
		return frameErrorf("raft message type %d from another node", e.Raft.GetType())
	}
	return d.raft(e.Raft)
}

// raft decodes a raft message in two steps:
//
//  1. It reads the fields in the header. They include the lengths of the message's parts of the
//     payload.
//  2. It copies all these parts at once, into one piece of memory, and cuts that into context,
//     snapshot data and entries.
func (d *envelopeDecoder) raft(m *raftpb.Message) error {
	r := &d.r
	mask, err := r.uvarint()
	if err != nil {
		return err
	}
	if mask >= maskBound {
		return frameErrorf("raft message mask %#x", mask)
	}
	if mask&hasReject != 0 {
		m.Reject = new(true)
	}
	numbers := [...]struct {
		bit uint64
		p   **uint64
	}{{hasTerm, &m.Term}, {hasIndex, &m.Index}, {hasCommit, &m.Commit}, {hasLogTerm, &m.LogTerm}, {hasRejectHint, &m.RejectHint}}
	for _, f := range numbers {
		if mask&f.bit != 0 {
			if *f.p, err = d.number(); err != nil {
				return err
			}
		}
	}
	d.lengths = d.lengths[:0]
	claimed, contextLen, snapLen := 0, 0, 0 // claimed is the sum of the lengths read so far
	if mask&hasContext != 0 {
		if contextLen, err = r.length(claimed); err != nil {
			return err
		}
		claimed += contextLen
	}
	if mask&hasSnapshot != 0 {
		if snapLen, err = d.snapshot(m, claimed); err != nil {
			return err
		}
		claimed += snapLen
	}
	if mask&hasVote != 0 {
		if m.Vote, err = d.number(); err != nil {
			return err
		}
	}
	if mask&hasEntries != 0 {
		if claimed, err = d.entries(m, claimed); err != nil {
			return err
		}
	}
	blob := r.take(claimed)
	cut := func(n int) (b []byte) {
		if n > 0 {
			b, blob = blob[:n:n], blob[n:]
		}
		return b
	}
	m.Context = cut(contextLen)
	if m.Snapshot != nil {
		m.Snapshot.Data = cut(snapLen)
	}
	for i, n := range d.lengths {
		m.Entries[i].Data = cut(n)
	}
	return nil
}

// number reads an optional field of a raft message.
func (d *envelopeDecoder) number() (*uint64, error) {
	n, err := d.r.uvarint()
	return &n, err
}

// snapshot reads a snapshot's metadata, and the length of its data.
func (d *envelopeDecoder) snapshot(m *raftpb.Message, claimed int) (dataLen int, err error) {
	n, err := d.r.uvarint()
	if err != nil {
		return 0, err
	}
	meta, err := d.r.bytes(n)
	if err != nil {
		return 0, err
	}
	m.Snapshot = &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{}}
	if err := proto.Unmarshal(meta, m.Snapshot.Metadata); err != nil {
		return 0, frameErrorf("snapshot metadata: %v", err)
	}
	return d.r.length(claimed)
}

// entries reads the headers of the entries, and puts their lengths into d.lengths. It returns
// claimed with these lengths added.
func (d *envelopeDecoder) entries(m *raftpb.Message, claimed int) (int, error) {
	r := &d.r
	count, err := r.uvarint()
	if err != nil {
		return 0, err
	}
	if count == 0 || count > uint64(len(r.hdr)/minEntryBytes) {
		return 0, frameErrorf("%d entries in %d header bytes", count, len(r.hdr))
	}
	m.Entries = make([]*raftpb.Entry, count)
	term, index := m.GetTerm(), m.GetIndex()
	for i := range m.Entries {
		flags, err := r.byte()
		if err != nil {
			return 0, err
		}
		if flags >= entryBound || flags&entryTypeMask > byte(raftpb.EntryConfChangeV2) {
			return 0, frameErrorf("entry flags %#x", flags)
		}
		index++
		if flags&entryHasTerm != 0 {
			if term, err = r.uvarint(); err != nil {
				return 0, err
			}
		}
		if flags&entryHasIndex != 0 {
			if index, err = r.uvarint(); err != nil {
				return 0, err
			}
		}
		n, err := r.length(claimed)
		if err != nil {
			return 0, err
		}
		claimed += n
		d.lengths = append(d.lengths, n)
		m.Entries[i] = &raftpb.Entry{Term: new(term), Index: new(index), Type: new(raftpb.EntryType(flags & entryTypeMask))}
	}
	return claimed, nil
}
