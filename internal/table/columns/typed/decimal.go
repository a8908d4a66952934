package typed

import (
	"bytes"
	"cmp"
	"math/big"
	"strconv"
	"strings"
)

const (
	// maxPrecision is the most digits that a table's decimals have.
	maxPrecision = 38
	// maxDigits bounds the bytes and the scale of a number that is converted, because that takes quadratic time.
	maxDigits = 1000
)

// connectPrecision parses the precision of a decimal, which is optional in Kafka Connect.
func connectPrecision(text string) int { return cmp.Or(number(text), maxPrecision) }

// decimalType returns the type of decimals whose unscaled numbers are in Bytes. It is a String if no table has such
// decimals.
func decimalType(wire *Type, precision, scale int) *Type {
	t := &Type{Kind: Decimal, Precision: precision, Scale: scale, wire: wire}
	if precision < 1 || precision > maxPrecision || scale < 0 || scale > precision {
		t.Kind = String
		t.convert = func(d *Decoder, v *Value) fit { return d.setDecimalText(v, v.Bytes, int64(scale)) }
		return t
	}
	limit := powerOfTen(precision)
	safeBytes := limit.BitLen() / 8 // All numbers of this size are below the limit.
	t.convert = func(d *Decoder, v *Value) fit {
		v.Bytes = withoutPadding(v.Bytes)
		if len(v.Bytes) == 0 || len(v.Bytes) > maxDigits {
			return unfit
		}
		if len(v.Bytes) > safeBytes && toBig(v.Bytes).CmpAbs(limit) >= 0 {
			return tooPrecise
		}
		return exact
	}
	return t
}

// setDecimalText makes v the exact text of a decimal.
func (d *Decoder) setDecimalText(v *Value, unscaled []byte, scale int64) fit {
	if len(unscaled) == 0 || len(unscaled) > maxDigits || scale > maxDigits || scale < -maxDigits {
		return unfit
	}
	v.Bytes = d.keep(appendDecimal(d.text, unscaled, int(scale)))
	return exact
}

func appendDecimal(b, unscaled []byte, scale int) []byte {
	n := toBig(unscaled)
	if scale <= 0 {
		return n.Mul(n, powerOfTen(-scale)).Append(b, 10)
	}
	if n.Sign() < 0 {
		b = append(b, '-')
	}
	digits := n.Abs(n).String()
	digits = strings.Repeat("0", max(0, scale+1-len(digits))) + digits
	point := len(digits) - scale
	return append(b, digits[:point]+"."+digits[point:]...)
}

// parseScaled returns a JSON number times ten to the power of scale, or nil if that is no integer of a bounded size.
func parseScaled(text []byte, scale int) *big.Int {
	if e := bytes.IndexAny(text, "eE"); e >= 0 {
		exponent, err := strconv.ParseInt(string(text[e+1:]), 10, 16)
		if err != nil {
			return nil
		}
		scale += int(exponent)
		text = text[:e]
	}
	if len(text) > maxDigits || scale > maxDigits || scale < -maxDigits {
		return nil
	}
	n, ok := new(big.Rat).SetString(string(text) + "e" + strconv.Itoa(scale))
	if !ok || !n.IsInt() {
		return nil
	}
	return n.Num()
}

func powerOfTen(n int) *big.Int { return new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(n)), nil) }

// withoutPadding removes the leading bytes of a two's complement that only repeat its sign.
func withoutPadding(b []byte) []byte {
	for len(b) > 1 && int8(b[0]) == int8(b[1])>>7 {
		b = b[1:]
	}
	return b
}

// toBig reads a big-endian two's complement that is not empty.
func toBig(b []byte) *big.Int {
	n := new(big.Int).SetBytes(b)
	if int8(b[0]) < 0 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(8*len(b))))
	}
	return n
}

// fromBig is the reverse of toBig. It may change n.
func fromBig(n *big.Int) []byte {
	size := n.BitLen()/8 + 1
	if n.Sign() < 0 {
		n.Add(n, new(big.Int).Lsh(big.NewInt(1), uint(8*size)))
	}
	return n.FillBytes(make([]byte, size))
}
