package controller

import (
	"bytes"
	"math"
	"testing"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// record.Checksum believes the CRC in the header of a whole record batch. If it took a command for
// one, the command's frame would have a wrong checksum.
func TestCommandsAreNotTakenForRecordBatches(t *testing.T) {
	commands := []*controllerpb.Command{{Request: bytes.Repeat([]byte{record.MagicV2}, 20_000)}}
	for _, b := range []*controllerpb.Batch{
		{Commands: commands},
		{Proposal: math.MaxUint64, Commands: commands},
		{BaseIndex: 1, Commands: commands},
		{BaseIndex: math.MaxUint64, Proposal: 1, Commands: commands},
	} {
		data, err := encodeFrame(magicBatch, b)
		if err != nil {
			t.Fatal(err)
		}
		if h, err := record.ParseHeader(data); err != nil || h.Size() <= transport.MaxBodyBytes {
			t.Errorf("%d bytes look like a batch of %d: %v", len(data), h.Size(), err)
		}
	}
}
