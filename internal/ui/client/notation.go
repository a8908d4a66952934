package client

import "github.com/chronik-go/chronik/internal/storage/notation"

// The tools write records and positions as package notation describes them.
type (
	Record      = notation.Record
	RecordInput = notation.RecordInput
	Header      = notation.Header
	Stamp       = notation.Stamp
	Position    = notation.Position
	Extent      = notation.Extent
)

// PositionHelp describes the forms of a position.
const PositionHelp = notation.PositionHelp

// These functions make the types above, and read times.
var (
	NewRecord     = notation.NewRecord
	ParsePosition = notation.ParsePosition
	ParseTime     = notation.ParseTime
)
