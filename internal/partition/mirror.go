package partition

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition/role"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Errors of a client's write to a mirror.
var (
	// ErrMirror is POLICY_VIOLATION.
	ErrMirror = state.ErrMirror
	// ErrPromoting is NOT_ENOUGH_REPLICAS, which clients retry.
	ErrPromoting = state.ErrPromoting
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

// MirrorState is the part of the applied state that a cluster link (package link) maintains.
type MirrorState = state.MirrorState

// Mirror is the part of a partition through which a link writes. It is safe for concurrent use.
type Mirror struct {
	machine *state.Machine
	offsets *state.Offsets
	role    *role.Role
	clock   clock.Clock

	writable   func() error // see ManagerConfig.Writable
	recovering func() bool  // see ManagerConfig.Recovering
	localStart func() int64 // see Tier.LocalStart
}

// Mirror returns the partition's interface for cluster links.
func (p *parts) Mirror() *Mirror { return &p.mirror }

// Position is the applied state of a mirror, from which a write continues.
type Position = state.Position

// Position returns the present position.
func (m *Mirror) Position() Position { return m.machine.Position() }

// Change replaces the MirrorState with next through the Raft log, and updates at. If forget is set, the partition also
// drops all producers and open transactions.
func (m *Mirror) Change(ctx context.Context, at *Position, next MirrorState, forget bool) error {
	next.Serial = at.Serial + 1
	if err := m.write(ctx, at, state.MirrorCommand(at.Term, next, forget)); err != nil {
		return err
	}
	if at.MirrorState = next; forget {
		at.Open = nil
	}
	return nil
}

// Append commits the batches of a copy, and updates at. After an error some may be committed.
func (m *Mirror) Append(ctx context.Context, at *Position, c *Copy) error {
	if err := m.writable(); err != nil {
		return err
	}
	if err := m.write(ctx, at, c.entries...); err != nil {
		return err
	}
	at.End, at.Open = c.end, c.open
	return nil
}

func (m *Mirror) write(ctx context.Context, at *Position, entries ...[]byte) (first error) {
	r, err := m.role.Leader()
	if err != nil {
		return err
	}
	if m.recovering() {
		return errRecovering
	}
	w := state.NewMirrorWrite(at)
	done := make(chan error, len(entries))
	for i, data := range entries {
		m.role.Enqueue(r, w.Proposal(i, data, done))
	}
	for range entries {
		outcome, err := clock.Recv(m.clock, ctx, done)
		first = cmp.Or(first, err, outcome)
	}
	return first
}

// mayHaveFillers reports whether a fetch from offset may meet filler batches.
func (m *Mirror) mayHaveFillers(offset int64) bool {
	if offset < m.offsets.Filled() {
		return true
	}

	// A restore never applies the records that stay in object storage, so Filled does not cover their fillers.
	return m.machine.Imported() && offset < m.localStart()
}

// fetchWithoutFillers wraps fetch and omits filler batches, on which some clients stall. If only fillers are
// left, it returns the last one, which tells the client where the log ends.
func fetchWithoutFillers(req FetchRequest, fetch func(FetchRequest) (FetchResult, error)) (FetchResult, error) {
	if req.SpanFrom > 0 {
		return FetchResult{}, ErrNoSpan // A range of a file can't be filtered.
	}

	for {
		res, err := fetch(req)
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
