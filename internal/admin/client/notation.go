package client

import (
	"github.com/chronik-go/chronik/internal/storage/notation"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The tools write records and positions as package notation describes them.
type (
	Record   = notation.Record
	Header   = notation.Header
	Stamp    = notation.Stamp
	Position = notation.Position
	Extent   = notation.Extent
)

// PositionHelp describes the forms of a position.
const PositionHelp = notation.PositionHelp

// These functions make the types above, and read times.
var (
	ParsePosition = notation.ParsePosition
	ParseTime     = notation.ParseTime
)

// NewRecord returns the form of a record in JSON.
func NewRecord(r *kgo.Record) Record {
	m := notation.Message{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Timestamp: r.Timestamp, Key: r.Key, Value: r.Value}
	for _, h := range r.Headers {
		m.Headers = append(m.Headers, notation.MessageHeader(h))
	}
	return notation.NewRecord(&m)
}
