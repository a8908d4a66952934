package proxy

import (
	"context"
	"encoding/binary"
	"uuid"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/rpc"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// Two calls connect the partitions of a transaction with its coordinator. A partition's leader calls AskJoin, and the
// coordinator calls AskEnd. Both responses carry Kafka error codes, with 0 for success.

// MaxEndings bounds the transaction markers in one call of AskEnd.
const MaxEndings = 1000

// Ending asks for a transaction marker (commit or abort) in the partition of a Raft group.
type Ending struct {
	RaftGroup uint64
	partition.Ending
}

// AskJoin asks the transaction coordinator on another node to verify that a partition belongs to a producer's ongoing
// transaction or, with req.Add, to add the partition. It returns the number by which the coordinator identifies that
// transaction.
func AskJoin(ctx context.Context, to Forwarder, node int32, req *partition.JoinRequest) (number int64, code int16, err error) {
	if to.PeerVersion(node) == 0 {
		return 0, 0, transport.ErrPeerDown
	}
	b := []byte{format, 0}
	if req.Add {
		b[1] = 1
	}
	b = binary.BigEndian.AppendUint64(b, uint64(req.ProducerID))
	b = binary.BigEndian.AppendUint16(b, uint16(req.Epoch))
	b = binary.BigEndian.AppendUint32(b, uint32(req.Partition))
	b = appendText(appendText(b, req.ID), req.Topic)
	b = append(b, req.TopicID[:]...)
	answer, err := to.Call(ctx, node, rpc.MethodJoin, b)
	if err != nil {
		return 0, 0, err
	}
	if len(answer) != 11 || answer[0] != format {
		return 0, 0, errMalformed
	}
	return int64(binary.BigEndian.Uint64(answer[3:])), int16(binary.BigEndian.Uint16(answer[1:])), nil
}

// DecodeJoin reads the body of a call of AskJoin.
func DecodeJoin(b []byte) (req partition.JoinRequest, err error) {
	if len(b) < 16 || b[0] != format || b[1] > 1 {
		return req, errMalformed
	}
	req.Add, req.ProducerID = b[1] == 1, int64(binary.BigEndian.Uint64(b[2:]))
	req.Epoch, req.Partition = int16(binary.BigEndian.Uint16(b[10:])), int32(binary.BigEndian.Uint32(b[12:]))
	if req.ID, b, err = takeText(b[16:]); err == nil {
		req.Topic, b, err = takeText(b)
	}
	if err != nil {
		return req, err
	}
	if len(b) != len(req.TopicID) {
		return req, errMalformed
	}
	req.TopicID = uuid.UUID(b)
	return req, nil
}

// EncodeJoined returns the answer to a call of AskJoin.
func EncodeJoined(number int64, code int16) []byte {
	b := binary.BigEndian.AppendUint16([]byte{format}, uint16(code))
	return binary.BigEndian.AppendUint64(b, uint64(number))
}

// endingSize is the size of an encoded Ending.
const endingSize = 8 + 8 + 2 + 1 + 4 + 8

// AskEnd asks a node that leads partitions to end transactions there.
func AskEnd(ctx context.Context, to Forwarder, node int32, all []Ending) (codes []int16, err error) {
	be := binary.BigEndian
	b := append(make([]byte, 0, 1+len(all)*endingSize), format)
	for i := range all {
		e := &all[i]
		b = be.AppendUint64(b, e.RaftGroup)
		b = be.AppendUint64(b, uint64(e.ProducerID))
		b = be.AppendUint16(b, uint16(e.Epoch))
		commit := byte(0)
		if e.Commit {
			commit = 1
		}
		b = append(b, commit)
		b = be.AppendUint32(b, uint32(e.CoordinatorEpoch))
		b = be.AppendUint64(b, uint64(e.Number))
	}
	answer, err := to.Call(ctx, node, rpc.MethodEnd, b)
	if err != nil {
		return nil, err
	}
	if len(answer) != 1+2*len(all) || answer[0] != format {
		return nil, errMalformed
	}
	for answer = answer[1:]; len(answer) > 0; answer = answer[2:] {
		codes = append(codes, int16(be.Uint16(answer)))
	}
	return codes, nil
}

// DecodeEndings reads the body of a call of AskEnd.
func DecodeEndings(b []byte) (all []Ending, err error) {
	be := binary.BigEndian
	if len(b) < 1 || b[0] != format || (len(b)-1)%endingSize != 0 || len(b) > 1+MaxEndings*endingSize {
		return nil, errMalformed
	}
	for b = b[1:]; len(b) > 0; b = b[endingSize:] {
		if b[18] > 1 {
			return nil, errMalformed
		}
		all = append(all, Ending{RaftGroup: be.Uint64(b), Ending: partition.Ending{
			ProducerID: int64(be.Uint64(b[8:])), Epoch: int16(be.Uint16(b[16:])), Commit: b[18] == 1,
			CoordinatorEpoch: int32(be.Uint32(b[19:])), Number: int64(be.Uint64(b[23:])),
		}})
	}
	return all, nil
}

// EncodeEnded returns the answer to a call of AskEnd.
func EncodeEnded(codes []int16) []byte {
	b := []byte{format}
	for _, c := range codes {
		b = binary.BigEndian.AppendUint16(b, uint16(c))
	}
	return b
}
