package state

import (
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// State is a partition's replicated state as of one Raft entry, without the records. The log's checkpoints and Raft's
// snapshots hold its encoding.
//
// Invariant: 0 <= Start <= End.
type State struct {
	Replica    uint64 // that has written the state
	Generation uint64 // the directory with that replica's segments
	Index      uint64 // of the last applied entry
	Term       uint64 // of that entry
	Start      int64  // the log start offset
	End        int64  // the offset after the last record
	Origin     int64  // the offset from which Checksum was counted
	Checksum   uint64 // of the batches applied since (record.Sum)
	Producers  *producers.Table

	shares share.State
	tier   tierState
	mirror mirrorState
	ages   []age // the samples for producer expiry, as of when the state was encoded
}

// Empty returns the state of a new partition.
func Empty() State { return State{Producers: producers.NewTable()} }

// EmptyImported returns the state of a partition that has no records as of an entry, and must not import any.
func EmptyImported(index, term uint64) State {
	s := Empty()
	s.Index = index
	s.Term = term
	s.tier.imported = true
	return s
}

// Listed returns the offset below which a replica with this state needs no local files, because object storage serves
// the records.
func (s *State) Listed() int64 {
	if s.tier.list.Mode != objformat.Tiered {
		return 0
	}
	return min(s.tier.list.End, s.End)
}

// ServesFromBucket reports whether the state's object list serves records.
func (s *State) ServesFromBucket() bool { return s.tier.list.Serves() }

// point returns the part of the state that replicas compare.
func (s *State) point() integrity.Point {
	return integrity.Point{Index: s.Index, End: s.End, Sum: s.Checksum, Origin: s.Origin}
}

// encodedShares returns the state of share groups, or nil if there has never been one.
func (s *State) encodedShares() []byte {
	if s.shares.Bytes() == 0 {
		return nil
	}
	return s.shares.Encode()
}
