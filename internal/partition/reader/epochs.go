package reader

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/partition/role"
	"github.com/chronik-go/chronik/internal/partition/state"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// CheckOffset returns an error if the fetch offset is outside of the log, or else where the client's log diverges
// from this one, if it does. term is the term in which this replica leads, or state.NotLeading.
func (r *Reader) CheckOffset(req *Request, term uint64, start, hw int64) (*EpochEnd, error) {
	switch {
	case req.Offset < start:
		return nil, &state.OffsetOutOfRangeError{Offset: req.Offset, Start: start, End: hw}
	case req.Offset > hw && term == state.NotLeading:
		return nil, fmt.Errorf("%w: %d is above this follower's high watermark %d",
			ErrOffsetNotAvailable, req.Offset, hw)
	}

	if req.LastFetchedEpoch >= 0 {
		diverging, err := r.diverging(req, term, hw)
		if err != nil || diverging != nil {
			return diverging, err
		}
	}

	// The offsets of batches in flight are valid, because a follower may have served them before the leader
	// applies them.
	if req.Offset > hw && req.Offset > r.machine.EndOffset() {
		if err := r.role.StillLeads(term); err != nil {
			return nil, err // EndOffset no longer includes this replica's proposals.
		}
		return nil, &state.OffsetOutOfRangeError{Offset: req.Offset, Start: start, End: hw}
	}
	return nil, nil
}

// diverging returns where the client's log stops agreeing with this one, nil if all of the client's
// log agrees. For term see EpochEnd.
func (r *Reader) diverging(req *Request, term uint64, hw int64) (*EpochEnd, error) {
	switch known := r.role.LeaderEpoch(); {
	case known >= 0 && req.LastFetchedEpoch > known:
		return nil, fmt.Errorf("%w: last fetched epoch %d, here it is %d",
			role.ErrUnknownLeaderEpoch, req.LastFetchedEpoch, known)
	case term == state.NotLeading && req.LastFetchedEpoch == known:
		// The leader's epoch exists even without records, and does not end below a follower's high
		// watermark. The caller has refused higher offsets.
		return nil, nil
	}

	epoch, end, err := r.EpochEnd(req.LastFetchedEpoch, term, hw)
	switch {
	case err != nil:
		return nil, err
	case end < 0:
		return nil, &state.OffsetOutOfRangeError{Offset: req.Offset, Start: r.machine.Offsets().LogStart(), End: hw}
	case epoch < req.LastFetchedEpoch || end < req.Offset:
		return &EpochEnd{Epoch: epoch, EndOffset: end}, nil
	}
	return nil, nil
}

// EpochEnd returns the largest leader epoch that is not above asked, and its end offset, or noEpoch and
// noOffset if there is none. term is the term in which this replica leads, or state.NotLeading.
//
// A leader's own epoch exists as soon as it leads, even without records. As in Kafka, it ends at
// the offset of the leader's next record: followers may have committed and served records that the
// leader has not applied yet. In a log without records, an older epoch ends where the leader's
// epoch begins.
func (r *Reader) EpochEnd(asked int32, term uint64, hw int64) (epoch int32, end int64, err error) {
	leads := term != state.NotLeading
	if leads && asked > int32(term) {
		return noEpoch, noOffset, nil
	}
	if leads && asked == int32(term) {
		end = r.machine.EndOffset()
		return asked, end, r.role.StillLeads(term)
	}

	err = r.store.With(func(l *segment.Log) error {
		epoch, end = r.Epochs(l).End(asked, l.State().End)
		return nil
	})
	switch {
	case err != nil:
		return noEpoch, noOffset, err
	case end < 0 && asked != noEpoch:
		return asked, hw, nil
	case end < 0:
		return noEpoch, noOffset, nil
	}
	return epoch, min(end, hw), nil
}

// Epochs returns the leader epochs from the log start on, including those of the records in object storage.
func (r *Reader) Epochs(l *segment.Log) manifest.Epochs {
	local := segment.Uploads{Log: l}.Epochs()
	if list := r.machine.List(); list.Serves() {
		return list.Epochs.With(local).From(r.machine.Offsets().LogStart())
	}
	return local
}
