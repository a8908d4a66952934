package search

import (
	"bytes"
	"encoding/base64"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/avro"

	"github.com/chronik-go/chronik/internal/schema/connect"
)

// conversion returns the readable form of a JSON value, also as JSON. ok is false if the value does not fit the type.
type conversion func(raw []byte) (text string, ok bool)

// conversionOf returns the conversion for a Connect schema, or nil if the schema names no known logical type.
func conversionOf(schema []byte) conversion {
	name := string(decode(rawMember(schema, "name")).text)
	if t, isTime := connect.Times[name]; isTime {
		return timeType{t.Unit, layoutOf(t)}.format
	}

	switch name {
	case connect.Decimal:
		scale, ok := scaleIn(rawMember(schema, "parameters"))
		if ok {
			return func(raw []byte) (string, bool) { return formatDecimal(raw, scale) }
		}
	case connect.VariableScaleDecimal:
		return formatVariableDecimal
	}
	return nil
}

// scaleIn returns the member "scale" of a JSON object, if it is a number of digits that can be written out.
func scaleIn(object []byte) (scale int, ok bool) {
	scale, err := strconv.Atoi(string(decode(rawMember(object, "scale")).text))
	return scale, err == nil && -maxDigits <= scale && scale <= maxDigits
}

func formatVariableDecimal(raw []byte) (string, bool) {
	scale, ok := scaleIn(raw)
	if !ok {
		return "", false
	}
	return formatDecimal(rawMember(raw, "value"), scale)
}

// formatDecimal converts an unscaled number in base64, whose bytes are the same as in Avro. With decimal.format=NUMERIC,
// the value is a number already.
func formatDecimal(raw []byte, scale int) (string, bool) {
	v := decode(raw)
	if v.kind != words || len(v.text) > maxDigits {
		return "", false
	}

	unscaled, err := base64.StdEncoding.AppendDecode(nil, v.text)
	if err != nil || len(unscaled) == 0 {
		return "", false
	}
	return avro.RatFromBytes(unscaled, scale).FloatString(max(scale, 0)), true
}

// timeType counts units since 1970, or since midnight if its layout is timeOfDay.
type timeType struct {
	unit   time.Duration
	layout string
}

const timeOfDay = "15:04:05.999999999"

// fractions has the layouts of a timestamp's fraction of a second, by its unit.
var fractions = map[time.Duration]string{
	time.Millisecond: ".000",
	time.Microsecond: ".000000",
	time.Nanosecond:  ".000000000",
}

// layoutOf returns the layout of a type's readable form. Timestamps have a fixed width, so that their texts are ordered
// by time.
func layoutOf(t connect.TimeType) string {
	switch t.Kind {
	case connect.Date:
		return time.DateOnly
	case connect.TimeOfDay:
		return timeOfDay
	}

	layout := "2006-01-02T15:04:05" + fractions[t.Unit]
	if t.Kind == connect.Timestamp {
		return layout + "Z"
	}
	return layout
}

// format is a conversion. It rejects years beyond 1 to 9999, such as PostgreSQL's infinity, and times beyond one day.
func (t timeType) format(raw []byte) (string, bool) {
	n, err := strconv.ParseInt(string(raw), 10, 64)
	if err != nil {
		return "", false
	}

	const maxDays = 10_000 * 366 // More could overflow.
	perDay := int64(connect.Day / t.unit)
	days := n / perDay
	beyondOneDay := n < 0 || days > 0
	if days < -maxDays || days > maxDays || t.layout == timeOfDay && beyondOneDay {
		return "", false
	}

	at := time.Unix(0, n%perDay*int64(t.unit)).UTC().AddDate(0, 0, int(days))
	return strconv.Quote(at.Format(t.layout)), at.Year() >= 1 && at.Year() <= 9999
}

// meant returns the form of a field that the comparison is about. Only one form is compared, because price != 19.99
// would otherwise hold for the base64 of 19.99.
func (c *comparison) meant(stored, readable value) value {
	converted := readable.kind != absent && !bytes.Equal(stored.text, readable.text)
	isEquality := c.op == "=" || c.op == "!="

	switch {
	case !converted:
		return stored
	case c.op == "contains" && c.part.in(stored.text):
		return stored
	case c.op == "contains":
		return readable
	case isEquality && string(stored.text) == c.want:
		return stored
	case c.numeric && stored.kind == literal: // A time is compared with a count.
		return stored
	case c.dated && strings.HasSuffix(c.want, "Z") && len(readable.text) >= len(c.want)-1 && readable.kind == words:
		// The timestamp gets the precision of the query, so that the Z is not compared with a digit.
		text := bytes.Clone(readable.text[:len(c.want)-1])
		return value{append(text, 'Z'), words}
	}
	return readable
}
