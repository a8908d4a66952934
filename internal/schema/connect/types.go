// Package connect reads what Kafka Connect's JsonConverter writes: envelopes of a schema and a payload, and the names of
// the logical types of Connect and Debezium. The table writer and the search of records share it.
package connect

import (
	"bytes"
	"time"
)

// The prefixes of the names of logical types.
const (
	ConnectTypes  = "org.apache.kafka.connect.data."
	DebeziumTimes = "io.debezium.time."
)

// The names of the logical types that are not in Times.
const (
	// Decimal is an unscaled number in bytes. The scale is a parameter of the schema.
	Decimal = ConnectTypes + "Decimal"
	// VariableScaleDecimal is a struct of a scale and an unscaled number.
	VariableScaleDecimal = "io.debezium.data.VariableScaleDecimal"
	// ZonedTimestamp is a string in the format of RFC 3339.
	ZonedTimestamp = DebeziumTimes + "ZonedTimestamp"
)

// TimeKind says what a logical time type counts.
type TimeKind uint8

const (
	// Date counts days since 1970.
	Date TimeKind = iota
	// TimeOfDay counts units since midnight.
	TimeOfDay
	// Timestamp counts units since 1970 in UTC.
	Timestamp
	// LocalTimestamp counts units since 1970 in an unknown time zone.
	LocalTimestamp
)

// Day is the unit of a Date.
const Day = 24 * time.Hour

// TimeType is a logical type whose values are counts of a unit of time.
type TimeType struct {
	Kind TimeKind
	Unit time.Duration
}

// Times has the logical time types by name. It must not be changed.
var Times = map[string]TimeType{
	ConnectTypes + "Date":      {Date, Day},
	ConnectTypes + "Time":      {TimeOfDay, time.Millisecond},
	ConnectTypes + "Timestamp": {Timestamp, time.Millisecond},

	DebeziumTimes + "Date":           {Date, Day},
	DebeziumTimes + "Time":           {TimeOfDay, time.Millisecond},
	DebeziumTimes + "MicroTime":      {TimeOfDay, time.Microsecond},
	DebeziumTimes + "NanoTime":       {TimeOfDay, time.Nanosecond},
	DebeziumTimes + "Timestamp":      {LocalTimestamp, time.Millisecond},
	DebeziumTimes + "MicroTimestamp": {LocalTimestamp, time.Microsecond},
	DebeziumTimes + "NanoTimestamp":  {LocalTimestamp, time.Nanosecond},
}

// MayHaveLogicalTypes reports whether a text may name a logical type. It is much faster than parsing a schema.
func MayHaveLogicalTypes(b []byte) bool {
	return bytes.Contains(b, []byte(ConnectTypes)) ||
		bytes.Contains(b, []byte(DebeziumTimes)) ||
		bytes.Contains(b, []byte(VariableScaleDecimal))
}
