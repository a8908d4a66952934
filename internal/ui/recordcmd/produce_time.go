package recordcmd

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

const recordTimeHelp = "a time from now (+2h, +30d), a time (2026-01-31T12:00, in this machine's zone unless it has one), " +
	"or @1769860800000 in milliseconds"

// parseRecordTime reads --time. The returned function computes a record's timestamp from the time at which it is
// produced.
func parseRecordTime(text string, now time.Time) (func(written time.Time) time.Time, error) {
	fixed := func(t time.Time) func(time.Time) time.Time { return func(time.Time) time.Time { return t } }
	if ahead, ok := strings.CutPrefix(text, "+"); ok {
		d, err := config.ParseDuration(ahead)
		if err != nil {
			return nil, fmt.Errorf("--time: %w", err)
		}
		return func(written time.Time) time.Time { return written.Add(d) }, nil
	}
	if digits, ok := strings.CutPrefix(text, "@"); ok && len(digits) == len("1769860800000") { // Fewer would be seconds.
		if ms, err := strconv.ParseUint(digits, 10, 63); err == nil {
			return fixed(time.UnixMilli(int64(ms))), nil
		}
	}
	if t, _, ok := notation.ParseTime(text, now); ok && t.Unix() >= 0 {
		return fixed(t), nil
	}
	return nil, fmt.Errorf("--time is %s, not %q", recordTimeHelp, text)
}
