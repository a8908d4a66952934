package proxy

import (
	"encoding/binary"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/partition"
)

// Outcome is the result of a produced batch, here or on its leader's node.
type Outcome struct {
	Err     *kerr.Error // nil if it was written
	Message string
	// BaseOffset, AppendTime and LogStart are -1 if the batch was not written.
	BaseOffset, AppendTime, LogStart int64
	Records                          []partition.RecordError // the records that Err is about
	Leader                           Leader                  // the current leader, if Err is about that
	// BreaksRoute says that the batch failed through no fault of its own, and that the batches
	// after it on its route must fail too.
	BreaksRoute bool
	// Final says that the client must learn of the failure, so that the batch is not sent again from here. This field
	// is not sent to other nodes.
	Final bool
	// Overloaded says that the partition had no capacity for the batch. This field is not sent to other nodes.
	Overloaded bool
}

// Refused returns the outcome of a batch that was not written.
func Refused(k *kerr.Error) Outcome {
	return Outcome{Err: k, Message: k.Description, BaseOffset: -1, AppendTime: -1, LogStart: -1, Leader: NoLeader}
}

// RouteFailure returns the outcome of a batch that failed through no fault of its own, and so breaks its route.
func RouteFailure(k *kerr.Error, message string) Outcome {
	o := Refused(k)
	o.Message = message
	o.BreaksRoute = true
	return o
}

// Resendable reports whether the batch is certainly not in the log, so that this node may send it again. It is
// meaningful only if BreaksRoute is set.
func (o *Outcome) Resendable() bool {
	return !o.Final && (o.Err == kerr.NotLeaderForPartition || o.Err == kerr.NotEnoughReplicas)
}

// format is the first byte of a forwarded batch and of its outcome.
const format = 1

var errMalformed = errors.New("malformed forward message")

// The offsets of the fields that follow the format byte of an encoded outcome, and its length up to the message.
const (
	outcomeCodeAt        = 1
	outcomeBreaksRouteAt = outcomeCodeAt + 2
	outcomeBaseOffsetAt  = outcomeBreaksRouteAt + 1
	outcomeAppendTimeAt  = outcomeBaseOffsetAt + 8
	outcomeLogStartAt    = outcomeAppendTimeAt + 8
	outcomeLeaderAt      = outcomeLogStartAt + 8
	outcomeEpochAt       = outcomeLeaderAt + 4
	outcomeFixed         = outcomeEpochAt + 4
)

const (
	// maxRecordErrors bounds the records that a forwarded outcome names.
	maxRecordErrors = 100
	// maxText bounds a text in a message between nodes.
	maxText = 1 << 12
)

// encode writes, big endian: format, error code, whether the route is broken, base offset, append
// time, log start, leader, its epoch, the message, and the number of record errors with the index
// and the message of each.
func (o *Outcome) encode() []byte {
	var code int16
	if o.Err != nil {
		code = o.Err.Code
	}

	b := make([]byte, 0, 64+len(o.Message))
	b = append(b, format)
	b = binary.BigEndian.AppendUint16(b, uint16(code))
	b = append(b, boolByte(o.BreaksRoute))
	b = binary.BigEndian.AppendUint64(b, uint64(o.BaseOffset))
	b = binary.BigEndian.AppendUint64(b, uint64(o.AppendTime))
	b = binary.BigEndian.AppendUint64(b, uint64(o.LogStart))
	b = binary.BigEndian.AppendUint32(b, uint32(o.Leader.Node))
	b = binary.BigEndian.AppendUint32(b, uint32(o.Leader.Epoch))
	b = appendText(b, o.Message)
	return appendRecordErrors(b, o.Records)
}

func appendRecordErrors(b []byte, records []partition.RecordError) []byte {
	records = records[:min(len(records), maxRecordErrors)]
	b = append(b, byte(len(records)))
	for _, r := range records {
		b = binary.BigEndian.AppendUint32(b, uint32(r.Index))
		b = appendText(b, r.Message)
	}
	return b
}

func decodeOutcome(b []byte) (o Outcome, err error) {
	if len(b) < outcomeFixed || b[0] != format {
		return o, errMalformed
	}

	if code := int16(binary.BigEndian.Uint16(b[outcomeCodeAt:])); code != 0 {
		o.Err = kerr.TypedErrorForCode(code)
		if o.Err == nil {
			o.Err = kerr.UnknownServerError
		}
	}

	o.BreaksRoute = b[outcomeBreaksRouteAt] != 0
	o.BaseOffset = int64(binary.BigEndian.Uint64(b[outcomeBaseOffsetAt:]))
	o.AppendTime = int64(binary.BigEndian.Uint64(b[outcomeAppendTimeAt:]))
	o.LogStart = int64(binary.BigEndian.Uint64(b[outcomeLogStartAt:]))
	o.Leader.Node = int32(binary.BigEndian.Uint32(b[outcomeLeaderAt:]))
	o.Leader.Epoch = int32(binary.BigEndian.Uint32(b[outcomeEpochAt:]))

	o.Message, b, err = takeText(b[outcomeFixed:])
	if err != nil {
		return o, err
	}
	o.Records, _, err = takeRecordErrors(b)
	return o, err
}

func takeRecordErrors(b []byte) (records []partition.RecordError, rest []byte, err error) {
	if len(b) == 0 {
		return nil, nil, errMalformed
	}
	n := int(b[0])
	b = b[1:]

	for range n {
		if len(b) < 4 {
			return nil, nil, errMalformed
		}
		r := partition.RecordError{Index: int32(binary.BigEndian.Uint32(b))}
		r.Message, b, err = takeText(b[4:])
		if err != nil {
			return nil, nil, err
		}
		records = append(records, r)
	}
	return records, b, nil
}

// appendText appends a length of two bytes and the text, which is truncated to maxText bytes.
func appendText(b []byte, s string) []byte {
	s = s[:min(len(s), maxText)]
	b = binary.BigEndian.AppendUint16(b, uint16(len(s)))
	return append(b, s...)
}

func takeText(b []byte) (text string, rest []byte, err error) {
	if len(b) < 2 {
		return "", nil, errMalformed
	}
	n := int(binary.BigEndian.Uint16(b))
	if len(b) < 2+n {
		return "", nil, errMalformed
	}
	return string(b[2 : 2+n]), b[2+n:], nil
}

func boolByte(v bool) byte {
	if v {
		return 1
	}
	return 0
}
