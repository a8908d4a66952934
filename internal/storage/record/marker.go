package record

import (
	"encoding/binary"
	"fmt"
)

// Marker ends the transaction of a producer in one partition. It is the only record of a control
// batch, as Kafka writes it (EndTransactionMarker).
//
// The last three fields are in a header of the record, which Kafka's clients and tools ignore. With
// them a marker says by itself which records it ends, so that the list of aborted transactions can
// be made from any part of a log.
type Marker struct {
	ProducerID    int64
	ProducerEpoch int16
	// Commit is false if the transaction was aborted.
	Commit bool
	// CoordinatorEpoch is the term of the coordinator that sent the marker.
	CoordinatorEpoch int32

	// Number is the transaction number, which distinguishes a producer's transactions and increases with each of them.
	// It is 0 if it is unknown, because an administrator has ended the transaction by hand.
	Number int64
	// First is the offset of the transaction's first record in the partition, -1 if it has none.
	First int64
	// Stable is a lower bound for the first offset of every transaction whose marker follows this marker.
	Stable int64
}

// markerHeader is the key of the header that holds Number, First and Stable, of 8 bytes each.
const markerHeader = "chronik"

// Batch returns the control batch of a marker, with a timestamp in ms since 1970.
func (m *Marker) Batch(at int64) ([]byte, error) {
	be := binary.BigEndian
	kind := uint16(0)
	if m.Commit {
		kind = 1
	}
	key := be.AppendUint16(be.AppendUint16(nil, 0), kind)
	value := be.AppendUint32(be.AppendUint16(nil, 0), uint32(m.CoordinatorEpoch))
	more := be.AppendUint64(be.AppendUint64(be.AppendUint64(nil, uint64(m.Number)), uint64(m.First)), uint64(m.Stable))
	b := NewBuilder()
	b.ProducerID, b.ProducerEpoch, b.Transactional, b.Control = m.ProducerID, m.ProducerEpoch, true, true
	b.Add(at, key, value, RecordHeader{Key: []byte(markerHeader), Value: more})
	return b.Build()
}

// ParseMarker reads the marker in a control batch, of which the caller has checked the CRC. The
// error matches ErrInvalid.
func ParseMarker(batch []byte) (Marker, error) {
	h, err := checkFrame(batch)
	if err != nil {
		return Marker{}, err
	}
	m := Marker{ProducerID: h.ProducerID, ProducerEpoch: h.ProducerEpoch, First: -1}
	found := false
	err = Records(batch, MaxInflated, func(r Record) error {
		be := binary.BigEndian
		if len(r.Key) < 4 || len(r.Value) < 6 || be.Uint16(r.Key[2:]) > 1 {
			return fmt.Errorf("%w: a control record that is not a transaction marker", ErrInvalid)
		}
		m.Commit, m.CoordinatorEpoch = be.Uint16(r.Key[2:]) == 1, int32(be.Uint32(r.Value[2:]))
		for _, x := range r.Headers {
			if string(x.Key) == markerHeader && len(x.Value) == 24 {
				m.Number, m.First, m.Stable = int64(be.Uint64(x.Value)), int64(be.Uint64(x.Value[8:])), int64(be.Uint64(x.Value[16:]))
				found = true
			}
		}
		return nil
	})
	if err == nil && !found {
		err = errForeignMarker
	}
	return m, err
}
