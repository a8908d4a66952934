package typed

import (
	"bytes"
	"math"
	"time"

	"github.com/chronik-go/chronik/internal/schema/connect"
)

// fit says how well a logical type holds a value.
type fit uint8

const (
	exact      fit = iota
	rounded        // the value is close, and the original becomes an extra
	unfit          // the value is null, and the original becomes an extra
	tooPrecise     // a decimal has more digits than its type; it is null, and the number becomes an extra
)

// conversion turns a value of a wire type into one of a logical type. It may change N and Bytes, but not the items.
type conversion func(d *Decoder, v *Value) fit

const (
	daySeconds = 24 * 60 * 60
	dayMicros  = daySeconds * 1e6
)

func logical(kind Kind, wire *Type, convert conversion) *Type {
	return &Type{Kind: kind, wire: wire, convert: convert}
}

// convert turns a value of t.wire into one of t.
func (d *Decoder) convert(t *Type, v *Value) {
	if !v.Set || d.err != nil {
		return
	}
	original := *v
	result := t.convert(d, v)
	if result == exact && (len(d.extras) == 0 || !hasExtra(&original)) {
		return
	}
	var text []byte
	if result == tooPrecise && !hasExtra(&original) {
		text = appendDecimal(d.text, v.Bytes, t.Scale)
	} else {
		text = d.appendJSON(d.text, t.wire, &original)
	}
	*d.extraOf(v) = d.keep(text)
	v.Set = result == exact || result == rounded
}

func exactIf(ok bool) fit {
	if ok {
		return exact
	}
	return unfit
}

// countedTime is a time that is written as a number. The factor converts the number to days or to microseconds.
type countedTime struct {
	kind   Kind
	factor int64
}

// avroTimes has Avro's counted times by name.
var avroTimes = map[string]countedTime{
	"date":                   {Date, 1},
	"time-millis":            {Time, 1000},
	"time-micros":            {Time, 1},
	"timestamp-millis":       {TimestampTZ, 1000},
	"timestamp-micros":       {TimestampTZ, 1},
	"local-timestamp-millis": {Timestamp, 1000},
	"local-timestamp-micros": {Timestamp, 1},
}

var connectTimeKinds = map[connect.TimeKind]Kind{
	connect.TimeOfDay:      Time,
	connect.Timestamp:      TimestampTZ,
	connect.LocalTimestamp: Timestamp,
}

// countedTimeNamed returns the counted time with a name from Avro, Kafka Connect or Debezium. Times in nanoseconds stay
// numbers, because a table has only microseconds.
func countedTimeNamed(name string) (_ countedTime, ok bool) {
	if counted, ok := avroTimes[name]; ok {
		return counted, true
	}

	t, ok := connect.Times[name]
	switch {
	case !ok || t.Unit < time.Microsecond:
		return countedTime{}, false
	case t.Kind == connect.Date:
		return countedTime{Date, 1}, true
	}
	return countedTime{connectTimeKinds[t.Kind], t.Unit.Microseconds()}, true
}

// The first and the last day of the years 1 to 9999, which is the range of SQL. One value outside of it makes some
// readers fail the whole query.
const firstDay, lastDay = -719162, 2932896

// InRange reports whether n is valid as a Date, a Time, a Timestamp or a TimestampTZ.
func InRange(kind Kind, n int64) bool {
	switch kind {
	case Date:
		return n >= firstDay && n <= lastDay
	case Time:
		return n >= 0 && n < dayMicros
	}
	return n >= firstDay*dayMicros && n < (lastDay+1)*dayMicros
}

// named returns the logical type with a name from Avro, Kafka Connect or Debezium. parameter returns Connect's
// parameters. If the name is unknown or does not suit the wire type, named returns wire.
func named(name string, wire *Type, parameter func(string) string) *Type {
	counted, isTime := countedTimeNamed(name)
	switch {
	case isTime && (wire.Kind == Int || wire.Kind == Long):
		limit := math.MaxInt64 / counted.factor
		return logical(counted.kind, wire, func(_ *Decoder, v *Value) fit {
			if v.N > limit || v.N < -limit {
				return unfit
			}
			v.N *= counted.factor
			return exactIf(InRange(counted.kind, v.N))
		})
	case name == connect.ZonedTimestamp && wire.Kind == String:
		return logical(TimestampTZ, wire, parseTimestamp)
	case name == connect.Decimal && wire.Kind == Binary && parameter("scale") != "":
		return decimalType(wire, connectPrecision(parameter("connect.decimal.precision")), number(parameter("scale")))
	case name == connect.VariableScaleDecimal && wire.hasFields(Int, Binary):
		return logical(String, wire, func(d *Decoder, v *Value) fit {
			if !v.Items[0].Set {
				return unfit
			}
			return d.setDecimalText(v, v.Items[1].Bytes, v.Items[0].N)
		})
	}
	return wire
}

// parseTimestamp reads RFC 3339.
func parseTimestamp(_ *Decoder, v *Value) fit {
	at, err := time.Parse(time.RFC3339Nano, string(v.Bytes))
	v.N = at.UnixMicro()
	if err != nil || !InRange(TimestampTZ, v.N) {
		return unfit
	}
	if point := bytes.IndexAny(v.Bytes, ".,"); point >= 0 {
		fraction := v.Bytes[point+1 : bytes.LastIndexAny(v.Bytes, "Z+-")]
		if len(bytes.TrimRight(fraction, "0")) > 6 {
			return rounded
		}
	}
	return exact
}

func parseDate(_ *Decoder, v *Value) fit {
	at, err := time.Parse(time.DateOnly, string(v.Bytes))
	v.N = at.Unix() / daySeconds
	return exactIf(err == nil && InRange(Date, v.N))
}
