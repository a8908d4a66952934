package controller

import (
	"crypto/rand"
	"encoding/binary"
	"math"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
)

// maxProducerSkip bounds the ids that producerFloor skips. There are ids for more than 100 million restarts.
const maxProducerSkip = 1 << 36

// producerFloor is the lowest producer id that a process hands out.
//
// A cluster can't tell whether it was started from copies of its data directories. The original may then have handed
// out the next ids already, and a partition would drop the batches of one of two producers as duplicates. So each
// process skips a random number of ids.
type producerFloor struct {
	drawn bool
	id    int64
}

// raise returns the first id to hand out, if next is the lowest that the metadata have not used.
func (f *producerFloor) raise(next int64) int64 {
	if !f.drawn && next > 0 && next < math.MaxInt64/2 {
		var random [8]byte
		rand.Read(random[:])
		f.id = next + int64(binary.BigEndian.Uint64(random[:])%maxProducerSkip)
	}
	f.drawn = true
	return max(next, f.id)
}

// allocateProducerIDs decides a request for n producer ids, and stores the first of them in the answer.
func (r *round) allocateProducerIDs(d *decision, n int64) (*controllerpb.Command, *Error) {
	const (
		maxIDs       = 1 << 20
		commandBytes = 32 // an estimate
	)

	if n <= 0 || n > maxIDs {
		return nil, reject(ErrInvalidRequest, "%d producer ids asked for, 1 to %d are handed out at a time", n, maxIDs)
	}
	next := r.builder.NextProducerID()
	first := r.controller.producerFloor.raise(next)
	if first > math.MaxInt64-n {
		return nil, reject(ErrPolicy, "no producer ids are left")
	}

	d.answer.FirstProducerId = first
	r.bytes += commandBytes
	op := &controllerpb.AllocateProducerIDs{First: next, Count: first - next + n}
	return &controllerpb.Command{Op: &controllerpb.Command_AllocateProducerIds{AllocateProducerIds: op}}, nil
}
