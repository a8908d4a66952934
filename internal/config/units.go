package config

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/pflag"
)

// byteUnits are the units that FormatBytes writes, the largest first.
var byteUnits = []struct {
	name  string
	bytes int64
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}}

// byteFactors has the units of sizes, in lower case. They mean the same as in GNU's tools: 1KB is
// 1000 bytes, and 1K, like 1KiB, is 1024.
var byteFactors = map[string]int64{
	"": 1, "b": 1, "byte": 1, "bytes": 1,
	"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
	"k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40,
	"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
}

// maxNumber is the length of the longest number that is read with a unit.
const maxNumber = 32

// ParseBytes reads a size: "1048576", "64MiB", "1.5 GB", "512M".
func ParseBytes(s string) (int64, error) {
	number, unit := cutUnit(strings.TrimSpace(s))
	factor, known := byteFactors[strings.ToLower(strings.TrimSpace(unit))]
	n, ok := multiply(number, factor)
	if !known || !ok || n > 1<<62 {
		return 0, fmt.Errorf("%s is not a number of bytes such as 1048576, 64MiB or 1GB", clip(s))
	}
	return n, nil
}

// cutUnit splits s after its leading digits and decimal points.
func cutUnit(s string) (number, rest string) {
	end := strings.IndexFunc(s, func(r rune) bool { return r != '.' && (r < '0' || r > '9') })
	if end < 0 {
		return s, ""
	}
	return s[:end], s[end:]
}

// multiply returns a decimal number times factor, if that is a whole number of at most 64 bits.
func multiply(number string, factor int64) (int64, bool) {
	if number == "" || len(number) > maxNumber || strings.HasPrefix(number, ".") || strings.HasSuffix(number, ".") {
		return 0, false
	}
	r, ok := new(big.Rat).SetString(number)
	if !ok {
		return 0, false
	}
	r.Mul(r, new(big.Rat).SetInt64(factor))
	return r.Num().Int64(), r.IsInt() && r.Num().IsInt64()
}

// FormatBytes writes a size in the largest unit that divides it. Only where that leaves a long
// number of KiB, it writes MB or GB.
func FormatBytes(n int64) string {
	for _, u := range byteUnits {
		if n < u.bytes || n%u.bytes != 0 {
			continue
		}
		if u.bytes == 1<<10 && n%1e6 == 0 { // 10GB is 9765625KiB
			if n%1e9 == 0 {
				return strconv.FormatInt(n/1e9, 10) + "GB"
			}
			return strconv.FormatInt(n/1e6, 10) + "MB"
		}
		return strconv.FormatInt(n/u.bytes, 10) + u.name
	}
	return strconv.FormatInt(n, 10)
}

// SayBytes explains a typed size whose unit is ambiguous: "1GB is 1000000000 bytes, and 1GiB would
// be 1073741824". It returns "" for other units, and for text that is not a size.
func SayBytes(typed string) string {
	typed = strings.TrimSpace(typed)
	n, err := ParseBytes(typed)
	number, unit := cutUnit(typed)
	unit = strings.ToLower(strings.TrimSpace(unit))
	factor := byteFactors[unit]
	if err != nil || factor == 1 || strings.Contains(unit, "i") {
		return ""
	}
	letter := strings.ToUpper(unit[:1])
	other := letter + "iB"
	if factor%1000 != 0 {
		other = letter + "B"
	}
	would, ok := multiply(number, byteFactors[strings.ToLower(other)])
	if !ok {
		return fmt.Sprintf("%s is %d bytes", typed, n)
	}
	return fmt.Sprintf("%s is %d bytes, and %s%s would be %d", typed, n, number, other, would)
}

// timeUnits has the duration units. ParseDuration accepts them in any case, except for M, which could mean a month.
var timeUnits = map[string]time.Duration{
	"ns": time.Nanosecond, "us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond,
	"ms": time.Millisecond, "millis": time.Millisecond, "millisecond": time.Millisecond, "milliseconds": time.Millisecond,
	"s": time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
	"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
	"h": time.Hour, "hour": time.Hour, "hours": time.Hour,
	"d": day, "day": day, "days": day, "w": 7 * day, "week": 7 * day, "weeks": 7 * day,
}

const day = 24 * time.Hour

// ParseDuration reads a duration as time.ParseDuration does, and also days, weeks and units that
// are written out: "7d", "1w 2d", "30 minutes". A day has 24 hours.
func ParseDuration(s string) (time.Duration, error) {
	text := strings.TrimSpace(s)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if _, err := strconv.ParseInt(text, 10, 64); err == nil {
		return 0, fmt.Errorf("%s has no unit: write %ss for seconds, or %sms for milliseconds", clip(s), text, text)
	}
	bad := fmt.Errorf("%s is not a duration such as 500ms, 30s, 10m or 7d", clip(s))
	if text == "" {
		return 0, bad
	}
	var sum time.Duration
	for rest := text; rest != ""; {
		number, after := cutUnit(rest)
		after = strings.TrimLeft(after, " ")
		end := strings.IndexFunc(after, func(r rune) bool { return !unicode.IsLetter(r) })
		if end < 0 {
			end = len(after)
		}
		name := after[:end]
		if name != "M" {
			name = strings.ToLower(name)
		}
		part, ok := multiply(number, int64(timeUnits[name]))
		if !ok || timeUnits[name] == 0 || part > math.MaxInt64-int64(sum) {
			return 0, bad
		}
		sum += time.Duration(part)
		rest = strings.TrimLeft(after[end:], " ")
	}
	return sum, nil
}

// unit returns the unit that a config's name implies: one of timeUnits, or 0 for bytes. counts is false if the config
// is neither a duration nor a size.
func (d *Def) unit() (unit time.Duration, counts bool) {
	if d.Type != Int && d.Type != Short && d.Type != Long && d.Type != Double {
		return 0, false
	}
	name := d.Name[strings.LastIndexByte(d.Name, '.')+1:]
	switch name {
	case "ms", "millis", "seconds", "minutes", "hours":
		return timeUnits[name], true
	case "secs":
		return time.Second, true
	}
	for _, part := range []string{".bytes", ".buffer.size", ".throttled.rate"} {
		if strings.Contains(d.Name, part) {
			return 0, true
		}
	}
	return 0, false
}

// FromTyped converts a human-readable value to the form that Kafka accepts: 7d for a config in milliseconds becomes
// 604800000, 1GB for one in bytes 1000000000, and ZSTD becomes zstd. A plain number means the same as in Kafka, in
// every config. An unreadable value is returned as it is, with an error that gives the expected form.
func (d *Def) FromTyped(value string) (string, error) {
	if unit, counts := d.unit(); counts {
		return d.fromUnits(value, unit)
	}
	switch {
	case len(d.OneOf) == 0:
	case d.Type == String:
		return d.listed(value), nil
	case d.Type == List:
		parts := SplitList(value)
		for i, p := range parts {
			parts[i] = d.listed(p)
		}
		if joined := strings.Join(parts, ","); strings.EqualFold(joined, strings.ReplaceAll(value, " ", "")) {
			return joined, nil
		}
	}
	return value, nil
}

// InUnits returns a value as people type it, for example 7d for 604800000. It is empty if that says
// no more than the number.
func (d *Def) InUnits(value string) string {
	n, err := strconv.ParseInt(value, 10, 64)
	unit, counts := d.unit()
	if err != nil || n <= 0 || !counts {
		return ""
	}
	out := ""
	if unit == 0 {
		out = FormatBytes(n)
	}
	for _, u := range []string{"s", "m", "h", "d"} {
		if t := timeUnits[u]; unit > 0 && n <= math.MaxInt64/int64(unit) && n*int64(unit)%int64(t) == 0 {
			out = fmt.Sprint(n*int64(unit)/int64(t)) + u
		}
	}
	if out == value {
		return ""
	}
	return out
}

// listed returns the accepted value that differs from value in case alone, else value.
func (d *Def) listed(value string) string {
	if i := slices.IndexFunc(d.OneOf, func(v string) bool { return strings.EqualFold(v, strings.TrimSpace(value)) }); i >= 0 {
		return d.OneOf[i]
	}
	return value
}

func (d *Def) fromUnits(value string, unit time.Duration) (string, error) {
	text := strings.TrimSpace(value)
	if _, err := strconv.ParseInt(text, 10, 64); err == nil || errors.Is(err, strconv.ErrRange) || text == "" {
		return value, nil // Validate says whether it is in range
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil && d.Type == Double {
		return value, nil
	}
	if unit == 0 {
		n, err := ParseBytes(text)
		if err != nil {
			return value, fmt.Errorf("%s: %w", d.Name, err)
		}
		return strconv.FormatInt(n, 10), nil
	}
	t, err := ParseDuration(text)
	switch {
	case err != nil:
		return value, fmt.Errorf("%s: %w", d.Name, err)
	case t < 0:
		return value, fmt.Errorf("%s: %s is negative", d.Name, clip(text))
	case t%unit != 0:
		return value, fmt.Errorf("%s counts in %s, and %s is not a whole number of them", d.Name, unitName(unit), clip(text))
	}
	return strconv.FormatInt(int64(t/unit), 10), nil
}

func unitName(unit time.Duration) string {
	return map[time.Duration]string{time.Millisecond: "milliseconds", time.Second: "seconds", time.Minute: "minutes", time.Hour: "hours"}[unit]
}

// DurationVar defines a flag whose value ParseDuration reads.
func DurationVar(fs *pflag.FlagSet, d *time.Duration, name string, value time.Duration, usage string) {
	*d = value
	fs.Var((*durationFlag)(d), name, usage)
}

type durationFlag time.Duration

func (f *durationFlag) Set(text string) error {
	d, err := ParseDuration(text)
	*f = durationFlag(d)
	return err
}

func (f *durationFlag) String() string {
	if *f == 0 {
		return "0" // the help leaves out such a default
	}
	return time.Duration(*f).String()
}

func (f *durationFlag) Type() string { return "duration" }
