package state

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// asVersion returns a state as an earlier version of the program wrote it. For a later version only
// the number differs from the current one.
func asVersion(s *State, version byte) []byte {
	be := binary.BigEndian
	now := s.Encode()
	old := bytes.Clone(now[:stateHeader])
	if version == 1 {
		old = append(old[:56:56], now[72:stateHeader]...)
	}
	rest := now[stateHeader:]
	const producerSizeV2, producerSize, batchSize = 19, 27, 24
	for range be.Uint32(now[72:]) {
		size := producerSize + int(rest[10])*batchSize
		old = append(append(old, rest[:producerSizeV2]...), rest[producerSize:size]...)
		rest = rest[size:]
	}
	if version >= 3 {
		old = now
	}
	old[2] = version
	be.PutUint32(old[4:], crc32.Checksum(old[8:], castagnoli))
	return old
}

func TestStatesOfEarlierVersionsLoad(t *testing.T) {
	st := Empty()
	st.Replica, st.Index, st.Term, st.End, st.Origin, st.Checksum = 3, 500, 6, 900, 20, 77
	for i := range int64(12) {
		h := record.Header{
			BaseOffset: i * 5, LastOffsetDelta: 4, ProducerID: i % 3, BaseSequence: int32(i/3) * 5,
			MaxTimestamp: 1000 + i,
		}
		st.Producers.Observe(&h, uint64(100+i))
	}
	for version := byte(1); version < stateVersionArchive; version++ {
		got, err := Decode(asVersion(&st, version))
		if err != nil {
			t.Fatalf("version %d: %v", version, err)
		}
		want := st
		if version == 1 {
			want.Origin, want.Checksum = want.End, 0
		}
		if got.Replica != want.Replica || got.Index != want.Index || got.Term != want.Term || got.End != want.End ||
			got.Origin != want.Origin || got.Checksum != want.Checksum {
			t.Errorf("version %d: %+v, want %+v", version, got, want)
		}
		if got.Producers.Len() != 3 {
			t.Fatalf("version %d: %d producers", version, got.Producers.Len())
		}
		// Version 2 holds all of a producer but its last timestamp.
		if is, was := asVersion(&got, 2)[stateHeader:], asVersion(&st, 2)[stateHeader:]; !bytes.Equal(is, was) {
			t.Errorf("version %d: the producers are %x, want %x", version, is, was)
		}
		for id := range int64(3) {
			was, is := st.Producers.Get(id).Summary(), got.Producers.Get(id).Summary()
			if version < 3 {
				was.LastTime = -1
			}
			if was != is {
				t.Errorf("version %d, producer %d: %+v, want %+v", version, id, is, was)
			}
		}
	}
	if _, err := Decode(asVersion(&st, stateVersion+1)); err == nil {
		t.Error("a state of a version to come loads")
	}
}
