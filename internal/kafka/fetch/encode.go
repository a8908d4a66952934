package fetch

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"slices"

	"github.com/chronik-go/chronik/internal/kafka/payload"
)

// AppendTo implements kmsg.Response. It grows dst once, or a response of many partitions would be
// copied several times.
func (f *fetchResponse) AppendTo(dst []byte) []byte {
	return f.FetchResponse.AppendTo(slices.Grow(dst, f.encodedBound()))
}

// AppendParts implements request.HeldResponse.
func (f *fetchResponse) AppendParts(dst []byte) (encoded []byte, parts []payload.Part) {
	large := f.takeLarge()
	encoded = f.AppendTo(dst)
	if len(large) == 0 {
		return encoded, nil
	}
	return encoded, splice(encoded, large, f.IsFlexible())
}

// spliceMin is the size from which records are sent from the buffer that they were read into. It is
// cheaper to copy smaller ones.
const spliceMin = 4 << 10

// spliceMark is a placeholder for records while the rest of a response is encoded. It is random, so
// that no client can have it appear elsewhere in a response.
var spliceMark = randomMark()

func randomMark() []byte {
	mark := make([]byte, 16)
	rand.Read(mark) // never fails
	return mark
}

// takeLarge replaces large records in the response with the placeholder spliceMark, and returns them in response order.
// It also returns the records that are in files, for which fill has already inserted the placeholder.
func (f *fetchResponse) takeLarge() []payload.Part {
	var out []payload.Part
	slices.SortFunc(f.spans, func(a, b spanAt) int { return cmp.Or(a.topic-b.topic, a.part-b.part) })
	spans := f.spans

	for t := range f.Topics {
		for p := range f.Topics[t].Partitions {
			part := &f.Topics[t].Partitions[p]
			switch {
			case len(spans) > 0 && spans[0].topic == t && spans[0].part == p:
				out = append(out, payload.Part{Source: spans[0].span})
				spans = spans[1:]
			case len(part.RecordBatches) >= spliceMin:
				out = append(out, payload.Part{Bytes: part.RecordBatches})
				f.bytes -= len(part.RecordBatches)
				part.RecordBatches = spliceMark
			}
		}
	}
	return out
}

// splice replaces each spliceMark in an encoded response, and the length before it, by the next of the large records.
func splice(buf []byte, large []payload.Part, flexible bool) []payload.Part {
	markLengthBytes := 4
	if flexible {
		markLengthBytes = 1 // a varint
	}

	// Each of the large records makes three parts: the bytes before it, its length, and itself.
	out := make([]payload.Part, 0, 3*len(large)+1)
	lengths := make([]byte, 0, binary.MaxVarintLen32*len(large))
	for i := range large {
		size := large[i].Len()
		lengthAt := len(lengths)
		if flexible {
			lengths = binary.AppendUvarint(lengths, uint64(size)+1)
		} else {
			lengths = binary.BigEndian.AppendUint32(lengths, uint32(size))
		}

		markAt := bytes.Index(buf, spliceMark)
		before := buf[:markAt-markLengthBytes]
		out = append(out, payload.Part{Bytes: before}, payload.Part{Bytes: lengths[lengthAt:]}, large[i])
		buf = buf[markAt+len(spliceMark):]
	}
	return append(out, payload.Part{Bytes: buf})
}

// encodedBound returns an upper bound for the size of the response without the large records that takeLarge has
// removed. Unknown tagged fields are not counted.
func (f *fetchResponse) encodedBound() int {
	const (
		perResponse  = 64
		perTopic     = 300
		perPartition = 128
		perBroker    = 600
	)
	return f.bytes + perResponse + perTopic*len(f.Topics) + perPartition*f.parts + perBroker*len(f.Brokers)
}
