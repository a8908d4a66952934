package proxy

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Batch is one produced batch on its way to the node that leads its partition.
type Batch struct {
	RaftGroup uint64
	Epoch     int32 // the leader epoch (Raft term) in which the batch may be written
	// Conn and Incarnation identify the batch's route on the forwarding node: the client's connection, and the number
	// of the route.
	Conn        uint64
	Incarnation uint32
	// Transaction is nil for a non-transactional batch.
	Transaction *partition.Transaction
	// Validation is the schema validation result, and may be nil. Only its record errors are sent.
	Validation *partition.ValidationResult
	Records    []byte
}

// The offsets of the fields that follow the format byte of an encoded batch, and the length of them all.
const (
	batchGroupAt       = 1
	batchEpochAt       = batchGroupAt + 8
	batchConnAt        = batchEpochAt + 4
	batchIncarnationAt = batchConnAt + 8
	batchHeader        = batchIncarnationAt + 4
)

// transactional is the format byte of a batch that belongs to a transaction. All nodes understand it by the time it is
// sent, because transactions can't be used earlier.
const transactional = 2

// faulty is the first byte of a list of schema validation errors. The list precedes a batch, of either format, that has
// such errors. It is sent only for topics with schema validation.
const faulty = 3

// encode writes these fields in big-endian order: the format byte, RaftGroup, Epoch, Conn and Incarnation. A
// transactional batch continues with one byte for Transaction.Joins, and the transactional id. The records come last.
//
// The records are copied because the stream may hold them after the client has had its response. The original slice
// would keep the whole request in memory, which no memory limit accounts for any more.
func (f *Batch) encode() []byte {
	size := batchHeader
	kind := byte(format)
	if f.Transaction != nil {
		size += 1 + 2 + len(f.Transaction.ID) // Joins, the id's length, the id
		kind = transactional
	}

	b := make([]byte, 0, size)
	if f.Validation != nil && len(f.Validation.Faults) > 0 {
		b = append(b, faulty)
		b = appendRecordErrors(b, f.Validation.Faults)
	}

	b = append(b, kind)
	b = binary.BigEndian.AppendUint64(b, f.RaftGroup)
	b = binary.BigEndian.AppendUint32(b, uint32(f.Epoch))
	b = binary.BigEndian.AppendUint64(b, f.Conn)
	b = binary.BigEndian.AppendUint32(b, f.Incarnation)
	if t := f.Transaction; t != nil {
		b = append(b, boolByte(t.Joins))
		b = appendText(b, t.ID)
	}

	return bytes.Join([][]byte{b, f.Records}, nil) // Unlike make, Join does not clear the memory first.
}

// decodeBatch reverses Batch.encode. The records of the result are a part of b.
func decodeBatch(b []byte) (f Batch, err error) {
	if len(b) > 0 && b[0] == faulty {
		f.Validation = new(partition.ValidationResult)
		f.Validation.Faults, b, err = takeRecordErrors(b[1:])
		if err != nil || len(f.Validation.Faults) == 0 {
			return f, errMalformed
		}
	}

	if len(b) < batchHeader {
		return f, errMalformed
	}
	kind := b[0]
	if kind != format && kind != transactional {
		return f, errMalformed
	}

	f.RaftGroup = binary.BigEndian.Uint64(b[batchGroupAt:])
	f.Epoch = int32(binary.BigEndian.Uint32(b[batchEpochAt:]))
	f.Conn = binary.BigEndian.Uint64(b[batchConnAt:])
	f.Incarnation = binary.BigEndian.Uint32(b[batchIncarnationAt:])
	rest := b[batchHeader:]

	if kind == transactional {
		if len(rest) == 0 || rest[0] > 1 {
			return f, errMalformed
		}
		f.Transaction = &partition.Transaction{Joins: rest[0] == 1}
		f.Transaction.ID, rest, err = takeText(rest[1:])
		if err != nil {
			return f, err
		}
	}

	f.Records = rest
	return f, nil
}

// Forward sends a batch to the node that leads its partition: one hop, in the order of the calls.
// It is never repeated from here, because a batch that is sent again would overtake those behind it
// (docs/internals/raft.md, rule 21). done is called exactly once and must not block.
func Forward(to Forwarder, node int32, batch *Batch, done func(Outcome)) {
	to.Forward(node, rpc.MethodProduce, batch.encode(), func(body []byte, err error) {
		if err != nil {
			done(notForwarded(node, err))
			return
		}
		o, err := decodeOutcome(body)
		if err != nil {
			o = notForwarded(node, fmt.Errorf("%w: %w", transport.ErrUnknownOutcome, err))
		}
		done(o)
	})
}

// notForwarded returns the outcome of a batch whose error comes from the stream to the leader's node, not from the
// leader.
func notForwarded(node int32, err error) Outcome {
	var remote *transport.RemoteError
	k := kerr.RequestTimedOut // the batch may have been written
	switch {
	case errors.Is(err, transport.ErrUnknownOutcome), errors.As(err, &remote):
		// The outcome stays unknown, whatever else the error matches.
	case errors.Is(err, transport.ErrOverloaded): // ErrOverloaded and ErrTooLarge also match ErrNotSent, so they come first
		k = kerr.NotEnoughReplicas
	case errors.Is(err, transport.ErrTooLarge):
		k = kerr.MessageTooLarge
	case errors.Is(err, transport.ErrNotSent), errors.Is(err, transport.ErrPeerDown), errors.Is(err, transport.ErrPeerUnknown),
		errors.Is(err, transport.ErrClosed):
		k = kerr.NotLeaderForPartition
	}

	return RouteFailure(k, fmt.Sprintf("forwarding to node %d, which leads the partition: %v", node, err))
}
