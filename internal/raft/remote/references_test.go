package remote

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// batchOf returns a batch as far as this package reads one: a header with a length, and records.
func batchOf(records []byte) []byte {
	batch := append(make([]byte, record.BatchOverhead), records...)
	binary.BigEndian.PutUint32(batch[lengthAt:], uint32(len(batch)-lengthEnd))
	return batch
}

// inSection returns functions that find and resolve any bytes of a section.
func inSection(section []byte) (find func([]byte) (reference, bool), resolve func(reference) ([]byte, bool)) {
	find = func(records []byte) (reference, bool) {
		at := bytes.Index(section, records)
		return reference{object: 7, from: uint64(at), size: uint64(len(records))}, at >= 0
	}
	resolve = func(r reference) ([]byte, bool) {
		if r.object != 7 || r.from > uint64(len(section)) || r.size > uint64(len(section))-r.from {
			return nil, false
		}
		return section[r.from : r.from+r.size], true
	}
	return find, resolve
}

// describe prints the values of a message, whether its zero fields are set or not.
func describe(m *raftpb.Message) string { return raft.DescribeMessage(m, hex.EncodeToString) }

func FuzzAnExpandedAppendEqualsItsOriginal(f *testing.F) {
	known := batchOf([]byte("records"))
	unknown := batchOf([]byte("others"))
	for _, entry := range [][]byte{
		known, unknown, slices.Concat(unknown, known, known, unknown), slices.Concat(known, []byte("a tail")), known[:65], []byte("a command"),
	} {
		f.Add(entry)
	}

	find, resolve := inSection([]byte("some records"))
	f.Fuzz(func(t *testing.T, entry []byte) {
		_, _ = decodeAppend(entry, resolve) // No input may cause a panic.
		_, _ = decodeEntry(entry, resolve)
		if len(entry) == 0 {
			return
		}

		original := &raftpb.Message{Type: raftpb.MsgApp.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(uint64(3)), Index: new(uint64(9)), Commit: new(uint64(8)),
			Entries: []*raftpb.Entry{
				{Term: new(uint64(3)), Index: new(uint64(10))},
				{Term: new(uint64(3)), Index: new(uint64(11)), Data: entry},
				{Term: new(uint64(3)), Index: new(uint64(12)), Data: known},
			}}
		body, replaced := encodeAppend(original, find)
		expanded, err := decodeAppend(body, resolve)
		if err != nil || replaced < len("records") || describe(expanded) != describe(original) {
			t.Errorf("with %d bytes replaced, got %v, %v", replaced, expanded, err)
		}
	})
}

func TestOtherRecordsThanTheLeadersNeverReachTheLog(t *testing.T) {
	find, _ := inSection([]byte("some records"))
	_, resolve := inSection([]byte("some rumours"))

	body, _ := encodeAppend(&raftpb.Message{Type: raftpb.MsgApp.Enum(), Entries: []*raftpb.Entry{{Data: batchOf([]byte("records"))}}}, find)
	if _, err := decodeAppend(body, resolve); !errors.Is(err, errDiffers) {
		t.Errorf("got %v", err)
	}
}
