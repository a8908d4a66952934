package state

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/partition/producers"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Decode reads the encoding of any release. The state's archive refers to b.
func Decode(b []byte) (State, error) {
	s := Empty()
	if len(b) == 0 {
		return s, nil
	}

	if err := s.decode(b); err != nil {
		return Empty(), err
	}
	return s, nil
}

// DecodeCheckpoint returns the state in a checkpoint, which must be of the checkpoint's index. An empty one is that of
// a new partition.
func DecodeCheckpoint(cp wal.Checkpoint) (State, error) {
	s, err := Decode(cp.State)
	switch {
	case len(cp.State) == 0:
		s.Index = cp.Index
		s.Term = cp.Term
	case err == nil && s.Index != cp.Index:
		err = fmt.Errorf("the checkpoint at index %d describes index %d", cp.Index, s.Index)
	}
	return s, err
}

// DecodeSnapshot returns the state in a snapshot, which must be of the snapshot's index.
func DecodeSnapshot(snap *raftpb.Snapshot) (State, error) {
	s, err := Decode(snap.Data)
	if index := snap.GetMetadata().GetIndex(); err == nil && s.Index != index {
		err = fmt.Errorf("%w: it is for index %d, the snapshot for %d", errState, s.Index, index)
	}
	return s, err
}

func (s *State) decode(b []byte) error {
	rest, active, err := s.decodeHeader(b)
	if err != nil {
		return err
	}
	rest, version, err := s.decodeExtensions(rest, b[2])
	if err != nil {
		return err
	}

	rest, err = s.Producers.DecodeActive(rest, active, version)
	if err == nil && version >= stateVersion {
		rest, err = s.Producers.DecodeTransactions(rest)
	}
	if err == nil && version >= stateVersionArchive {
		rest, err = s.decodeArchive(rest, version)
	}
	if err == nil && len(rest) != 0 {
		err = fmt.Errorf("%w: %d bytes too many", errState, len(rest))
	}
	return err
}

// decodeHeader checks the version and the CRC, and reads the fields up to the number of active producers.
func (s *State) decodeHeader(b []byte) (rest []byte, active int, err error) {
	be := binary.BigEndian
	size := stateHeader
	if len(b) > 2 && b[2] == 1 {
		size = stateHeaderV1
	}
	switch {
	case len(b) < size || b[0] != 'C' || b[1] != 'P':
		return nil, 0, fmt.Errorf("%w: %d bytes", errState, len(b))
	case b[2] < 1 || b[2] > stateVersionMirror || b[3] != 0:
		return nil, 0, fmt.Errorf("%w: version %d is not known; a newer version of the program wrote it",
			errState, b[2])
	case be.Uint32(b[4:]) != crc32.Checksum(b[8:], castagnoli):
		return nil, 0, fmt.Errorf("%w: CRC", errState)
	}

	s.Replica = be.Uint64(b[8:])
	s.Generation = be.Uint64(b[16:])
	s.Index = be.Uint64(b[24:])
	s.Term = be.Uint64(b[32:])
	s.Start = int64(be.Uint64(b[40:]))
	s.End = int64(be.Uint64(b[48:]))
	s.Origin = s.End
	if size == stateHeader {
		s.Origin = int64(be.Uint64(b[56:]))
		s.Checksum = be.Uint64(b[64:])
	}

	// An older release may have written more than MaxEncodedProducers.
	active = int(be.Uint32(b[size-4:]))
	if s.Origin < 0 || s.Start < 0 || s.End < s.Start || active > (len(b)-size)/producers.MinEncodedSize {
		return nil, 0, fmt.Errorf("%w: log from %d to %d, %d producers", errState, s.Start, s.End, active)
	}
	return b[size:], active, nil
}

// decodeExtensions reads the tails that the versions from 6 on add to the end of b. It returns the part before them,
// and its version.
func (s *State) decodeExtensions(b []byte, version byte) (rest []byte, earlier byte, err error) {
	for version >= stateVersionShares {
		var tail []byte
		b, tail, earlier, err = splitExtension(b, version)
		if err != nil {
			return nil, 0, err
		}
		if err := s.decodeTail(tail, version); err != nil {
			return nil, 0, fmt.Errorf("%w: %w", errState, err)
		}
		version = earlier
	}
	return b, version, nil
}

// splitExtension undoes extend.
func splitExtension(b []byte, version byte) (rest, tail []byte, earlier byte, err error) {
	end := len(b) - 5
	if end < 0 {
		return nil, nil, 0, fmt.Errorf("%w: cut short", errState)
	}

	size := int(binary.BigEndian.Uint32(b[end:]))
	earlier = b[end+4]
	if size <= 0 || size > end || earlier < stateVersionPlain || earlier >= version {
		return nil, nil, 0, fmt.Errorf("%w: %d bytes of version %d after version %d", errState, size, version, earlier)
	}
	return b[:end-size], b[end-size : end], earlier, nil
}

// decodeTail reads the tail that a version adds.
func (s *State) decodeTail(tail []byte, version byte) (err error) {
	switch version {
	case stateVersionShares:
		s.shares, err = share.DecodeState(tail)
	case stateVersionTier:
		s.tier.list, tail, err = objformat.DecodeList(tail)
		s.tier.imported = len(tail) > 0
	case stateVersionMirror:
		if json.Unmarshal(tail, &s.mirror) != nil {
			err = errors.New("the mirror")
		}
	}
	return err
}

// decodeArchive reads the fields that version 4 adds.
func (s *State) decodeArchive(b []byte, version byte) (rest []byte, err error) {
	be := binary.BigEndian
	if len(b) < 9 || len(b) < 9+16*int(b[8])+4 {
		return nil, fmt.Errorf("%w: cut short", errState)
	}

	expired := be.Uint64(b)
	s.ages = make([]age, b[8])
	b = b[9:]
	for i := range s.ages {
		ms := int64(be.Uint64(b))
		s.ages[i] = age{time.Duration(ms) * time.Millisecond, be.Uint64(b[8:])}
		unordered := i > 0 && (s.ages[i].age > s.ages[i-1].age || s.ages[i].index < s.ages[i-1].index)
		if ms < 0 || ms > maxAge.Milliseconds() || unordered {
			return nil, fmt.Errorf("%w: age samples", errState)
		}
		b = b[16:]
	}

	count := int(be.Uint32(b))
	b = b[4:]
	if count == 0 && version == stateVersionArchive || count > len(b)/4 || len(s.ages) > maxSamples {
		return nil, fmt.Errorf("%w: %d pages of producers, %d age samples", errState, count, len(s.ages))
	}
	return s.Producers.DecodeArchive(b, count, expired)
}
