package state

import (
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
)

// The encoding of a State. An empty one is the state of a new partition. Big endian:
//
//	 0  2 bytes  "CP"
//	 2  uint8    version, 3 to 8
//	 3  uint8    0
//	 4  uint32   CRC-32C of the rest
//	 8  uint64   replica id of the writer
//	16  uint64   generation: the directory with the writer's segments
//	24  uint64   raft index of the last applied entry
//	32  uint64   its term
//	40  int64    log start offset
//	48  int64    end offset
//	56  int64    offset from which the checksum was counted (package integrity)
//	64  uint64   checksum of the batches applied since (record.Sum)
//	72  uint32   number of active producers, then for each, the least recent first:
//	             int64 id, int16 epoch, uint8 batches, uint64 raft index of the last batch,
//	             int64 its largest timestamp in ms or -1; for each batch, oldest first:
//	             int32 first, int32 last sequence, int64 base offset, int64 append time in ms or -1
//
// Version 4 is written if the archive holds producers. It continues with:
//
//	uint64  raft index at or below which the archive's producers have expired
//	uint8   number of age samples, then for each, oldest first: int64 age in ms, uint64 raft index
//	uint32  number of pages of the archive, then for each: uint32 length, bytes (package producers)
//
// Version 5 is written once there has been a transaction. Between the two parts of version 4 it has:
//
//	int64   offset after the last marker of an aborted transaction, 0 if there is none
//	uint32  number of active producers that have written in transactions, then for each:
//	        int64 id, uint8 1 if a transaction is open, int64 offset of its first record,
//	        int64 number of the last one that ended, int64 offset of its marker, int32 term of its coordinator
//
// Version 6 is written once there has been a share group. It is a state of an earlier version,
// followed by:
//
//	bytes   the share groups (package share)
//	uint32  their length
//	uint8   the earlier version
//
// Version 7 is written once the partition has used object storage. It adds to an earlier version in
// the same way: an objformat.List, and one more byte if the partition was restored.
//
// Version 8 is written once the partition has been a mirror. It adds a mirrorState in JSON.
//
// Version 2 lacks the timestamp of the last batch, which is then -1 until the producer's next one.
// Version 1 also lacks the offset and the checksum: producers begin at byte 56, and the checksum is
// counted from the end offset.
//
// A replica's checkpoint may hold a state that another replica wrote. This happens if the replica stopped after the
// snapshot mark had become durable, and before it wrote a state of its own. Without a manifest,
// migrate.Generation says which directory holds the records in that case.
const (
	stateVersionMirror  = 8
	stateVersionTier    = 7
	stateVersionShares  = 6 // without object storage
	stateVersion        = 5 // without share groups
	stateVersionArchive = 4 // without transactions
	stateVersionPlain   = 3 // without an archive either
	stateHeader         = 76
	stateHeaderV1       = 60
)

// MaxEncodedProducers is the largest number of active producers in an encoded state. Further ones are in its archive.
const MaxEncodedProducers = 10_000

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Encode returns the state's encoding.
func (s *State) Encode() []byte { return s.encoder()() }

// maxEncodedSize returns an upper bound for the size of the encoding, in bytes.
func (s *State) maxEncodedSize() int {
	list := s.tier.list.Append(nil)
	return stateHeader + s.Producers.MaxEncodedSize() + 16*maxSamples + 64 + s.shares.Bytes() + len(list)
}

// encoder returns a function that encodes the state as it is at the moment. The state may change before that function
// is called.
func (s *State) encoder() func() []byte {
	return s.withMirror(s.withTier(s.withShares(s.producersEncoder())))
}

// withShares adds the state's share groups to the result of an encoder, unless there has never been one.
func (s *State) withShares(rest func() []byte) func() []byte {
	if s.shares.Bytes() == 0 {
		return rest
	}
	tail := s.shares.Encode()
	return func() []byte { return extend(rest(), tail, stateVersionShares) }
}

// withTier adds the state's tierState to the result of an encoder, unless it is zero.
func (s *State) withTier(rest func() []byte) func() []byte {
	if s.tier.list.Version == 0 && !s.tier.imported {
		return rest
	}
	tail := s.tier.list.Append(nil)
	if s.tier.imported {
		tail = append(tail, 1)
	}
	return func() []byte { return extend(rest(), tail, stateVersionTier) }
}

// withMirror adds the state's mirrorState to the result of an encoder, unless it is zero.
func (s *State) withMirror(rest func() []byte) func() []byte {
	if s.mirror == (mirrorState{}) {
		return rest
	}
	tail, _ := json.Marshal(s.mirror) // texts and numbers can't fail
	return func() []byte { return extend(rest(), tail, stateVersionMirror) }
}

// extend turns an encoded state into one of a later version, which adds a tail.
func extend(b, tail []byte, version byte) []byte {
	b = append(binary.BigEndian.AppendUint32(append(b, tail...), uint32(len(tail))), b[2])
	b[2] = version
	return sealed(b)
}

// producersEncoder is encoder for the versions up to 5.
func (s *State) producersEncoder() func() []byte {
	table := s.Producers
	version := byte(stateVersionArchive)
	switch {
	case table.HasTransactions():
		version = stateVersion
	case table.ArchiveBytes() == 0:
		b := table.AppendActive(s.header(stateVersionPlain))
		return func() []byte { return sealed(b) }
	}
	head := table.AppendActive(s.header(version))
	if version == stateVersion {
		head = table.AppendTransactions(head)
	}
	expiry := s.encodeExpiry()
	pages := table.Pages()
	return func() []byte {
		b := make([]byte, 0, len(head)+len(expiry)+pages.EncodedSize())
		b = append(b, head...)
		b = append(b, expiry...)
		return sealed(pages.Append(b))
	}
}

// encodeExpiry encodes the fields of version 4 that stand before the archive's pages.
func (s *State) encodeExpiry() []byte {
	be := binary.BigEndian
	b := be.AppendUint64(nil, s.Producers.ExpiredIndex())
	b = append(b, byte(len(s.ages)))
	for _, a := range s.ages {
		b = be.AppendUint64(b, uint64(a.age.Milliseconds()))
		b = be.AppendUint64(b, a.index)
	}
	return b
}

// header encodes the fields that stand before the number of producers.
func (s *State) header(version byte) []byte {
	be := binary.BigEndian
	b := make([]byte, 0, stateHeader)
	b = append(b, 'C', 'P', version, 0, 0, 0, 0, 0)
	b = be.AppendUint64(b, s.Replica)
	b = be.AppendUint64(b, s.Generation)
	b = be.AppendUint64(b, s.Index)
	b = be.AppendUint64(b, s.Term)
	b = be.AppendUint64(b, uint64(s.Start))
	b = be.AppendUint64(b, uint64(s.End))
	b = be.AppendUint64(b, uint64(s.Origin))
	b = be.AppendUint64(b, s.Checksum)
	return b
}

// sealed writes the CRC into b, and returns it.
func sealed(b []byte) []byte {
	binary.BigEndian.PutUint32(b[4:], crc32.Checksum(b[8:], castagnoli))
	return b
}
