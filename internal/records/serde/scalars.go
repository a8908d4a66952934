package serde

import (
	"encoding/binary"
	"encoding/hex"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
	"uuid"
)

// scalar is the serializer of a single value.
type scalar struct {
	name   string
	size   int  // in bytes, or 0 if it varies
	quoted bool // the value is a string in JSON
	// decode is called only with bytes of the right size.
	decode func(b []byte) (text string, ok bool)
	encode func(text string) ([]byte, error)
}

var scalars = []*scalar{
	{
		name: "string", quoted: true,
		decode: func(b []byte) (string, bool) { return string(b), utf8.Valid(b) },
		encode: func(text string) ([]byte, error) { return []byte(text), nil },
	},
	integer("long", 8), integer("int", 4), integer("short", 2), float("double", 8), float("float", 4),
	{
		name: "boolean", size: 1,
		decode: func(b []byte) (string, bool) { return strconv.FormatBool(b[0] == 1), b[0] <= 1 },
		encode: func(text string) ([]byte, error) {
			yes, err := strconv.ParseBool(strings.TrimSpace(text))
			if yes {
				return []byte{1}, err
			}
			return []byte{0}, err
		},
	},
	{
		name: "uuid", size: 36, quoted: true, // Kafka writes a UUID as text.
		decode: func(b []byte) (string, bool) {
			_, err := uuid.Parse(string(b))
			return string(b), err == nil
		},
		encode: func(text string) ([]byte, error) {
			id, err := uuid.Parse(strings.TrimSpace(text))
			return []byte(id.String()), err
		},
	},
	{
		name: "bytes", quoted: true,
		decode: func(b []byte) (string, bool) { return hex.EncodeToString(b), true },
		encode: func(text string) ([]byte, error) { return hex.DecodeString(strings.TrimSpace(text)) },
	},
}

// signed reads a big-endian integer of one to eight bytes.
func signed(b []byte) int64 {
	n := int64(int8(b[0]))
	for _, c := range b[1:] {
		n = n<<8 | int64(c)
	}
	return n
}

func integer(name string, size int) *scalar {
	return &scalar{
		name: name, size: size,
		decode: func(b []byte) (string, bool) { return strconv.FormatInt(signed(b), 10), true },
		encode: func(text string) ([]byte, error) {
			n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 8*size)
			return binary.BigEndian.AppendUint64(nil, uint64(n))[8-size:], err
		},
	}
}

// ieee reads a big-endian IEEE 754 number of four or eight bytes.
func ieee(b []byte) float64 {
	if len(b) == 4 {
		return float64(math.Float32frombits(binary.BigEndian.Uint32(b)))
	}
	return math.Float64frombits(binary.BigEndian.Uint64(b))
}

// javaNaN has the bits of Java's Double.NaN, which differ from Go's.
const javaNaN = 0x7ff8 << 48

func float(name string, size int) *scalar {
	return &scalar{
		name: name, size: size,
		decode: func(b []byte) (string, bool) { return formatFloat(ieee(b), 8*size), true },
		encode: func(text string) ([]byte, error) {
			n, err := strconv.ParseFloat(strings.TrimSpace(text), 8*size)
			if math.IsNaN(n) {
				n = math.Float64frombits(javaNaN)
			}
			if size == 4 {
				return binary.BigEndian.AppendUint32(nil, math.Float32bits(float32(n))), err
			}
			return binary.BigEndian.AppendUint64(nil, math.Float64bits(n)), err
		},
	}
}

// formatFloat returns the shortest text that reads back as n. Only extreme numbers get an exponent.
func formatFloat(n float64, bits int) string {
	switch magnitude := math.Abs(n); {
	case math.IsInf(n, 1):
		return "Infinity"
	case math.IsInf(n, -1):
		return "-Infinity"
	case n != 0 && (magnitude < 1e-6 || magnitude >= 1e21):
		return strconv.FormatFloat(n, 'e', -1, bits)
	}
	return strconv.FormatFloat(n, 'f', -1, bits)
}
