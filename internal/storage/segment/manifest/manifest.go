// Package manifest lists the segment files of one replica. A manifest is not a file itself: it is
// the node-local part of the replica's checkpoint in the write-ahead log, whose checksums cover it.
// It is never sent to another node. Every file that it lists must exist, and unlisted files are not
// part of the log.
//
// A row describes one segment. Package index defines the blocks, marks and pages of a segment index. An extent
// is a segment file that the write-ahead log writes (package extent).
package manifest

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/chronik-go/chronik/internal/storage/segment/index"
)

// Manifest is the durable state of a replica's log.
type Manifest struct {
	Generation uint64 // the number of the log's directory
	Geometry   index.Geometry
	Start      int64 // the first offset that may be read
	LastNumber int64 // the highest Row.Number that was given out
	Diverged   bool  // the batches differ from those of the other replicas
	// Doubtful means that later Raft entries may hold batches whose leader did not check the timestamps in the header
	// against the records.
	Doubtful bool
	Cleaning Cleaning
	Epochs   Epochs
	Rows     []Row // each begins where the one before ends, and the first one holds Start
}

// Row describes a segment, which has at least one offset.
type Row struct {
	index.State
	Number  int64 // tells the files of segments with the same base apart: see Ext
	First   int64 // timestamp of the first batch, in ms since 1970; -1 if there is none
	Written int64 // when the last batch was appended, in ms since 1970
	Closed  bool  // the segment has been rolled; only the last row may be active
	Shared  bool  // its file is an extent, and may have uncommitted bytes after the segment
	Damaged bool  // a block has failed its check, or the file is missing or short
	// Unindexed is set for a closed segment of an older release that has no segment index yet. Package migrate
	// builds it before the log opens.
	Unindexed *Unindexed
	// Salvaged is set if that migration has found corruption.
	Salvaged *Salvage
}

// Salvage describes a segment whose index was built from a corrupt file, so that its corrupt blocks never pass their
// checks. The file may be restored, and then needs another index. So the manifest's encoding has Stored in the place of
// the row, and the next start indexes the file again.
type Salvage struct {
	Stored Row   // the unindexed row
	Cause  error // a *files.DamageError for the first corruption
	Blind  Range // where corruption may have hidden abort markers from the index
}

// Range has the offsets [From, To). It is zero if there are none.
type Range struct{ From, To int64 }

// MayContinue reports whether the file may have the log's next batches after the row's end. A
// migration closes the active segment, and marks it as shared.
func (r *Row) MayContinue() bool { return !r.Closed || (r.Unindexed != nil && r.Shared) }

// Unindexed describes how reliable the State of a row without a segment index is. End.Time is an
// upper bound or UnknownTime, Aborts is an upper bound, and WrongTimes says that the records must
// be read.
type Unindexed struct {
	Summed   bool // End.Sum and End.Pos are exact; otherwise only the latter is known, roughly
	MayAbort bool // there may be abort markers, whatever Aborts says
	// A gap in the offsets [LostFrom, LostTo) is corruption, also in a compacted log.
	LostFrom, LostTo int64
}

// UnknownTime is above all timestamps.
const UnknownTime = math.MaxInt64

// Cleaning is the progress of compaction.
type Cleaning struct {
	// Holes is the offset below which batches may be missing between others.
	Holes int64
	// Horizon is an offset above every tombstone that an earlier release removed too early, or 0.
	// Package integrity explains how it restricts repairs.
	Horizon int64
	// Clean is Kafka's first dirty offset.
	Clean int64
	// DeleteAt is when, in ms since 1970, all tombstones that compaction kept as too recent may be removed. It is -1 if
	// there are none.
	DeleteAt int64
}

// New returns the manifest of an empty log that begins at the offset start.
func New(generation uint64, start int64) *Manifest {
	return &Manifest{Generation: generation, Geometry: index.Standard, Start: start, Cleaning: Cleaning{DeleteAt: -1}}
}

// End returns the offset at which the next batch begins.
func (m *Manifest) End() int64 {
	if n := len(m.Rows); n > 0 {
		return m.Rows[n-1].End.Offset
	}
	return m.Start
}

// Trim removes the segments that end at or below an offset.
func (m *Manifest) Trim(start int64) {
	start = min(start, m.End())
	below := sort.Search(len(m.Rows), func(i int) bool { return m.Rows[i].End.Offset > start })

	m.Rows = slices.Delete(m.Rows, 0, below)
	m.Start = max(m.Start, start)
	m.Epochs = m.Epochs.From(m.Start)
}

// check returns an error if the manifest contradicts itself.
func (m *Manifest) check() error {
	c := m.Cleaning
	switch {
	case !m.Geometry.Valid():
		return fmt.Errorf("segment indexes can't have the sizes %+v", m.Geometry)
	case min(m.Start, m.LastNumber, c.Holes, c.Horizon, c.Clean) < 0:
		return errors.New("an offset or a number is negative")
	case !m.Epochs.ascending():
		return errors.New("the leader epochs do not ascend")
	case len(m.Rows) > 0 && (m.Start < m.Rows[0].Base || m.Start >= m.Rows[0].End.Offset):
		return fmt.Errorf("the first segment does not hold the log start %d", m.Start)
	}

	for i, r := range m.Rows {
		tailEntries := int64(len(r.Tail.Blocks) + len(r.Tail.Aborts))
		switch {
		case min(r.Base, r.Number, r.Aborts, r.Tail.Number) < 0 || r.End.Offset <= r.Base || r.Number > m.LastNumber:
			return fmt.Errorf("segment %d has an impossible offset or number", r.Base)
		case !r.Tail.Within(r.Start(), r.End) || tailEntries >= m.Geometry.PageEntries:
			return fmt.Errorf("segment %d and its last page disagree", r.Base)
		case r.Unindexed != nil && (!r.Closed || r.Tail.Number > 0):
			return fmt.Errorf("segment %d has no index, but is active or has pages", r.Base)
		case i > 0 && (!m.Rows[i-1].Closed || m.Rows[i-1].End.Offset != r.Base):
			return fmt.Errorf("segment %d does not follow the one before", r.Base)
		}
	}
	return nil
}
