package schema

import (
	"encoding/binary"
	"math"
	"math/big"
	"regexp"
	"strconv"
	"time"

	"github.com/twmb/avro"
)

// This file converts between Avro's logical types and the forms in which people write them.

const (
	localLayout = "2006-01-02T15:04:05.999999999"
	clockLayout = "15:04:05.999999"
	daySeconds  = 24 * 60 * 60
)

// avroTimes has the logical types that count time. perSecond is 0 for days.
var avroTimes = map[string]struct {
	kind, layout string
	perSecond    int64
}{
	"date": {"int", time.DateOnly, 0}, "time-millis": {"int", clockLayout, 1e3}, "time-micros": {"long", clockLayout, 1e6},
	"timestamp-millis": {"long", time.RFC3339Nano, 1e3}, "local-timestamp-millis": {"long", localLayout, 1e3},
	"timestamp-micros": {"long", time.RFC3339Nano, 1e6}, "local-timestamp-micros": {"long", localLayout, 1e6},
	"timestamp-nanos": {"long", time.RFC3339Nano, 1e9}, "local-timestamp-nanos": {"long", localLayout, 1e9},
}

func (t *avroType) isUUID() bool     { return t.logical == "uuid" && t.size == 16 }
func (t *avroType) isDuration() bool { return t.logical == "duration" && t.size == 12 }

// unit returns how a decimal or a time is counted, or "" for other types. The precision of a decimal changes no value.
func (t *avroType) unit() string {
	switch {
	case t.logical == "decimal" && (t.kind == "bytes" || t.kind == "fixed"):
		scale, _ := t.number("scale")
		return "decimal with scale " + strconv.Itoa(scale)
	case t.logical == "big-decimal" && t.kind == "bytes", avroTimes[t.logical].kind == t.kind:
		return t.logical
	}
	return ""
}

// formatTime formats v as a date or a time. ok is false if the type is not a logical time type, or if v is out of
// range.
func (t *avroType) formatTime(v int64) (text string, ok bool) {
	unit := avroTimes[t.logical]
	if unit.kind != t.kind || unit.layout == clockLayout && (v < 0 || v >= daySeconds*unit.perSecond) {
		return "", false
	}
	at := time.Unix(v*daySeconds, 0).UTC()
	if unit.perSecond > 0 {
		at = time.Unix(v/unit.perSecond, v%unit.perSecond*(1e9/unit.perSecond)).UTC()
	}
	return at.Format(unit.layout), at.Year() >= 0 && at.Year() <= 9999
}

// parseTime is the reverse of formatTime. It refuses a time that the type can't hold exactly.
func (t *avroType) parseTime(text string) (v int64, ok bool) {
	unit := avroTimes[t.logical]
	at, err := time.Parse(unit.layout, text)
	switch {
	case err != nil || unit.kind != t.kind:
		return 0, false
	case unit.perSecond == 0:
		return at.Unix() / daySeconds, true
	case unit.layout == clockLayout:
		at = at.AddDate(1970, 0, 0)
	}
	nanos := 1e9 / unit.perSecond
	v = at.Unix()*unit.perSecond + int64(at.Nanosecond())/nanos
	return v, time.Unix(v/unit.perSecond, v%unit.perSecond*nanos).Equal(at)
}

// parseDecimal encodes a JSON number as an Avro decimal. ok is false if the number exceeds the type's scale or
// precision.
func (t *avroType) parseDecimal(text string) (b []byte, ok bool) {
	v, _ := new(big.Rat).SetString(text)
	scale, _ := t.number("scale")
	if t.logical == "big-decimal" {
		scale, _ = v.FloatPrec()
	}
	if scale < 0 || scale > maxScale {
		return nil, false
	}
	shift, _ := new(big.Rat).SetString("1e" + strconv.Itoa(scale))
	n := v.Mul(v, shift).Num()
	if most, bounded := t.number("precision"); !v.IsInt() || bounded && len(new(big.Int).Abs(n).String()) > most {
		return nil, false
	}
	negative := n.Sign() < 0
	if negative {
		n.Not(n)
	}
	b = n.FillBytes(make([]byte, max(n.BitLen()/8+1, min(t.size, maxScale))))
	for i := 0; negative && i < len(b); i++ {
		b[i] = ^b[i]
	}
	if t.logical == "big-decimal" {
		b = binary.AppendVarint(appendSized(nil, b), int64(scale))
	}
	return b, true
}

var isoDuration = regexp.MustCompile(`^P(?:(\d+)Y)?(?:(\d+)M)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d{1,3})?)S)?)?$`)

func parseDuration(text string) (b []byte, ok bool) {
	var n [7]float64
	parts := isoDuration.FindStringSubmatch(text)
	for i, part := range parts {
		n[i], _ = strconv.ParseFloat(part, 64) // a missing part is 0
	}
	months, days, ms := 12*n[1]+n[2], n[3], math.Round(1000*(3600*n[4]+60*n[5]+n[6]))
	fixed := avro.Duration{Months: uint32(months), Days: uint32(days), Milliseconds: uint32(ms)}.Bytes()
	return fixed[:], parts != nil && max(months, days, ms) <= math.MaxUint32
}
