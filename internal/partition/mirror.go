package partition

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Errors of a client's write to a mirror.
var (
	// ErrMirror is POLICY_VIOLATION.
	ErrMirror = errors.New("the topic is a read-only mirror: write to its source, or run chronik link promote")
	// ErrPromoting is NOT_ENOUGH_REPLICAS, which clients retry.
	ErrPromoting = errors.New("the topic is a mirror that is being promoted")
)

// MirrorRefusal returns the error for writes to a topic, or nil. m may be nil.
func MirrorRefusal(m *metadata.Mirror) error {
	switch {
	case !m.ReadOnly():
		return nil
	case m.Stage == metadata.Copying:
		return ErrMirror
	}
	return ErrPromoting
}

// MirrorState is the part of the applied state that a cluster link (package link) maintains. Times
// are ms since 1970.
type MirrorState struct {
	// Serial counts the changes of this state. Round is metadata.Mirror.Round, which grows each time that the topic
	// becomes a mirror.
	Serial int64
	Round  int32
	// Active says that only the link writes.
	Active bool
	// Failure says why nothing more is copied.
	Failure string

	// Epoch is the source's leader epoch of the batches from EpochStart on, and EpochBefore that of
	// the batch before them. -1 is unknown.
	Epoch, EpochBefore int32
	EpochStart         int64
	// Synced is a time at which the source had no records that this mirror lacks now. Began is a time before which no
	// record was fetched.
	Synced, Began int64
	// SourceEnd is an end offset that was observed on the source, or -1.
	SourceEnd int64
	// Missed counts the offsets below MissedTo that the source deleted before they were copied.
	Missed, MissedTo int64

	// Closed is when copying ended for a promotion, or 0. Copied is the log end offset at that
	// time, and Aborted the number of transactions that were open.
	Closed, Copied int64
	Aborted        int
}

// mirrorState is a part of the applied state.
type mirrorState struct {
	MirrorState
	Filled int64 // the offset after the last filler, an empty batch that covers a gap
}

// mirrorChange is the body of a commandMirror.
type mirrorChange struct {
	State  MirrorState
	Forget bool
}

// Mirror is the part of a partition through which a link writes. It is safe for concurrent use.
type Mirror struct {
	p      *Partition
	filled atomic.Int64 // mirrorState.Filled
}

// Mirror returns the partition's interface for cluster links.
func (p *parts) Mirror() *Mirror { return &p.mirror }

// Position is the applied state of a mirror. Each write names the position from which it was made,
// and fails with ErrOvertaken at any other. So a write that is late or repeated has no effect.
type Position struct {
	MirrorState
	Term       uint64 // in which this replica leads, or 0
	Start, End int64
	Open       []ProducerState // transactions, the oldest first
}

// Position returns the present position.
func (m *Mirror) Position() Position {
	p := m.p
	p.mu.Lock()
	defer p.mu.Unlock()
	at := Position{MirrorState: p.applied.mirror.MirrorState, Term: p.leading.Load(), Start: p.applied.start, End: p.applied.end}
	at.Open = p.applied.producers.OpenTransactions()
	return at
}

// Change replaces the MirrorState with next through the Raft log, and updates at. If forget is set, the partition also
// drops all producers and open transactions.
func (m *Mirror) Change(ctx context.Context, at *Position, next MirrorState, forget bool) error {
	next.Serial = at.Serial + 1
	body, _ := json.Marshal(mirrorChange{next, forget}) // texts and numbers can't fail
	if err := m.write(ctx, at, command{kind: commandMirror}.encode(int32(at.Term), body...)); err != nil {
		return err
	}
	if at.MirrorState = next; forget {
		at.Open = nil
	}
	return nil
}

// Append commits the batches of a copy, and updates at. After an error some may be committed.
func (m *Mirror) Append(ctx context.Context, at *Position, c *Copy) error {
	if err := m.p.manager.writable(false); err != nil {
		return err
	}
	if err := m.write(ctx, at, c.entries...); err != nil {
		return err
	}
	at.End, at.Open = c.end, c.open
	return nil
}

// mirrorWrite is the state that the raft entries of one Mirror.write share. Partition.mu guards it.
type mirrorWrite struct {
	term   uint64
	serial int64
	end    int64 // the offset at which the next entry must begin
	next   int   // the number of the next entry within the write
}

// mirrorProposal is an entry of a mirrorWrite.
type mirrorProposal struct {
	*mirrorWrite
	number int
	data   []byte
	done   chan<- error
}

// Size implements multiraft.Proposal.
func (pr *mirrorProposal) Size() int { return len(pr.data) }

// Done implements multiraft.Proposal.
func (pr *mirrorProposal) Done(err error) { pr.done <- err }

func (m *Mirror) write(ctx context.Context, at *Position, entries ...[]byte) (first error) {
	r, err := m.p.leaderReplica()
	if err != nil {
		return err
	}
	if m.p.manager.recovering(m.p) {
		return errRecovering
	}
	w, done := &mirrorWrite{term: at.Term, serial: at.Serial, end: at.End}, make(chan error, len(entries))
	for i, data := range entries {
		r.Enqueue(&mirrorProposal{w, i, data, done})
	}
	for range entries {
		outcome, err := clock.Recv(m.p.manager.cfg.Clock, ctx, done)
		first = cmp.Or(first, err, outcome)
	}
	return first
}

// prepare reports whether the entry continues the log, and adds it to the overlay if so.
// Partition.mu is held.
func (pr *mirrorProposal) prepare(p *Partition) bool {
	o := &p.overlay
	if pr.term != o.term || pr.serial != p.applied.mirror.Serial || o.mirrorChanges || pr.end != o.end || pr.number != pr.next {
		return false
	}
	if isCommand(pr.data) {
		o.mirrorChanges, o.last.mirror = true, true
		return true
	}
	_ = record.Each(pr.data, func(h record.Header, _ []byte) error { o.end = h.LastOffset() + 1; return nil })
	pr.end, pr.next = o.end, pr.next+1
	p.finishEntry(&preparedEntry{}, [][]byte{pr.data})
	return true
}

// excludes reports whether clients' writes must be rejected, because the partition is a mirror or
// may be one by the next entry. Partition.mu is held.
func (m *Mirror) excludes() bool { return m.p.applied.mirror.Active || m.p.overlay.mirrorChanges }

// apply carries out a commandMirror.
func (m *Mirror) apply(e *raftpb.Entry) error {
	var c mirrorChange
	if err := json.Unmarshal(commandBody(e.Data), &c); err != nil {
		return fmt.Errorf("%w: %w", errCommand, err)
	}
	m.p.commitState(e, nil, &command{change: func(st *state) {
		st.mirror.MirrorState, m.p.overlay.mirrorChanges = c.State, false
		if c.Forget {
			st.producers = st.producers.Cleared()
		}
	}})
	return nil
}

// observe updates the mirror state for an applied batch, after the producer table has observed it.
func (s *mirrorState) observe(h *record.Header, table *producers.Table) {
	if h.IsFiller() {
		s.Filled = h.LastOffset() + 1
	}
	if !s.Active {
		return
	}
	// A mirror checks no sequences, and can't refuse producers for lack of memory.
	table.DropUnlessInTransaction(h.ProducerID)
}

// mayHaveFillers reports whether a fetch from offset may meet filler batches.
func (m *Mirror) mayHaveFillers(offset int64) bool {
	if offset < m.filled.Load() {
		return true
	}

	// A restore never applies the records that stay in object storage, so filled does not cover their fillers.
	tier := m.p.Tier()
	return tier.imported.Load() && offset < tier.LocalStart()
}

// fetchWithoutFillers wraps Partition.fetch and omits filler batches, on which some clients stall. If only fillers are
// left, it returns the last one, which tells the client where the log ends.
func (m *Mirror) fetchWithoutFillers(req FetchRequest) (FetchResult, error) {
	if req.SpanFrom > 0 {
		return FetchResult{}, ErrNoSpan // A range of a file can't be filtered.
	}

	for {
		res, err := m.p.fetch(req)
		if err != nil || len(res.Records) == 0 {
			return res, err
		}

		var kept, last []byte // The records may belong to the object storage cache, so they are not moved.
		_ = record.Each(res.Records, func(h record.Header, b []byte) error {
			last = b
			req.Offset = h.LastOffset() + 1
			if !h.IsFiller() {
				kept = slices.Grow(kept, len(res.Records)-len(kept))
				kept = append(kept, b...)
			}
			return nil
		})
		if kept == nil && !res.More {
			kept = bytes.Clone(last)
		}
		if kept != nil {
			res.Records = kept
			return res, nil
		}

		req.LastFetchedEpoch = noEpoch // It belonged to the client's own offset.
	}
}

// withMirror adds the state's mirrorState to the result of an encoder, unless it is zero.
func (s *state) withMirror(rest func() []byte) func() []byte {
	if s.mirror == (mirrorState{}) {
		return rest
	}
	tail, _ := json.Marshal(s.mirror) // texts and numbers can't fail
	return func() []byte { return extend(rest(), tail, stateVersionMirror) }
}

// decodeMirror reads the fields that stateVersionMirror adds to the end of b.
func (s *state) decodeMirror(b []byte) (rest []byte, version byte, err error) {
	rest, tail, version, err := splitExtension(b, stateVersionMirror)
	if err == nil && json.Unmarshal(tail, &s.mirror) != nil {
		err = fmt.Errorf("%w: the mirror", errState)
	}
	return rest, version, err
}
