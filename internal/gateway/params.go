package gateway

import (
	"cmp"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

// parseWait reads the parameter wait. A plain number counts seconds, and an empty text is 0.
func parseWait(text string) (time.Duration, error) {
	wait, err := time.ParseDuration(cmp.Or(text, "0"))
	if _, notPlain := strconv.Atoi(text); notPlain == nil {
		wait, err = time.ParseDuration(text + "s")
	}
	if err != nil || wait < 0 || wait > maxWait {
		return 0, malformed("wait=%.40s is not a duration from 0s to %v", text, maxWait)
	}
	return wait, nil
}

// parseMax reads the parameter max.
func parseMax(query url.Values, unset, most int) (int, error) {
	if !query.Has("max") {
		return unset, nil
	}
	n, err := strconv.Atoi(query.Get("max"))
	if err != nil || n < 1 || n > most {
		return 0, malformed("max=%.40s is not a number from 1 to %d", query.Get("max"), most)
	}
	return n, nil
}

// parseSwitch reads a parameter that is true or false. Its name alone means true.
func parseSwitch(query url.Values, name string) (bool, error) {
	on, err := strconv.ParseBool(cmp.Or(query.Get(name), "true"))
	if err != nil {
		return false, malformed("%s=%.40s is neither true nor false", name, query.Get(name))
	}
	return on && query.Has(name), nil
}

func parsePartition(text string) (int32, error) {
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return 0, malformed("the partition %.40q is not a non-negative integer", text)
	}
	return int32(n), nil
}

// withPlus restores the + of +2h or of +02:00. People type it unescaped, and it then arrives as a space.
func withPlus(text string) string {
	if at := strings.LastIndexByte(text, ' '); at >= 0 {
		return text[:at] + "+" + text[at+1:]
	}
	return text
}

// parseFrom parses the parameter "from", which has the syntax of a start position in the CLI. Times default to UTC.
func parseFrom(text string, now time.Time) (notation.Position, error) {
	for _, text := range []string{text, withPlus(text)} {
		if p, err := notation.ParsePosition(text, now.UTC()); err == nil {
			return p, nil
		}
	}
	return notation.Position{}, malformed("from=%.40s is not a valid position: write start, end, an offset (1234), a "+
		"number of offsets before the end (-100), a time in UTC (2026-01-31T12:00), or a time before now (2h)", text)
}

// parseTime reads the time of a record.
func parseTime(text string, now time.Time) (time.Time, error) {
	for _, text := range []string{text, withPlus(text)} {
		if t, _, ok := notation.ParseTime(text, now.UTC()); ok && t.Unix() >= 0 {
			return t, nil
		}
		if later, ok := strings.CutPrefix(text, "+"); ok {
			if d, err := config.ParseDuration(later); err == nil {
				return now.Add(d), nil
			}
		}
	}
	if number, ok := strings.CutPrefix(text, "@"); ok && len(number) == len("1769860800000") { // Fewer digits would be seconds.
		if milli, err := strconv.ParseUint(number, 10, 63); err == nil {
			return time.UnixMilli(int64(milli)), nil
		}
	}
	return time.Time{}, malformed("time=%.40s is not a valid time: write 2026-01-31T12:00:00Z, @1769860800000 in milliseconds, or +2h", text)
}
