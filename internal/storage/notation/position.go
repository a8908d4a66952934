package notation

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/config"
)

// DayMeant returns the date that the user probably meant by an offset such as 20261218, or "" if
// the offset does not look like a date.
func (p Position) DayMeant() string {
	t, err := time.Parse("20060102", strconv.FormatInt(p.offset, 10))
	if p.kind != atOffset || err != nil || t.Year() < 2001 || t.Year() > 2099 {
		return ""
	}
	return t.Format(time.DateOnly)
}

// TimeMeant guesses the time, in milliseconds, that was meant by a plain number, or by a number
// after @ that is not in milliseconds.
func (p Position) TimeMeant() (milli int64, ok bool) {
	n := p.offset
	switch p.kind {
	case atOffset, afterStart:
	case atTime:
		n = p.milli
	default:
		return 0, false
	}
	const from, to = 978_307_200, 4_102_444_800 // the years 2001 to 2099, in seconds
	switch {
	case n >= from && n < to:
		return n * 1e3, true
	case n >= from*1e3 && n < to*1e3:
		return n, p.kind != atTime
	case n >= from*1e6 && n < to*1e6:
		return n / 1e3, true
	case n >= from*1e9 && n < to*1e9:
		return n / 1e6, true
	}
	return 0, false
}

// PositionHelp describes the forms of a position.
const PositionHelp = `A position is: start, end, an offset (1234), a number of records after the start (+100) or before the end (-100), ` +
	`a time (2026-01-31, 2026-01-31T12:00, yesterday, or @1769860800000 in milliseconds), or a time before now (1h30m, 7d). ` +
	`Without a zone, such as Z or +02:00, a time is in this machine's time zone`

// Position is a place in a partition's log, as the user wrote it: see PositionHelp.
type Position struct {
	kind   positionKind
	offset int64
	milli  int64
	// local is the time as text, with its offset from UTC, if the user left the zone to this
	// machine.
	local string
}

type positionKind uint8

const (
	atStart positionKind = iota + 1
	atEnd
	atOffset
	afterStart
	beforeEnd
	atTime
)

// IsTime says whether the position is a time.
func (p Position) IsTime() bool { return p.kind == atTime }

// Offset returns the offset of a position that is one.
func (p Position) Offset() (offset int64, ok bool) { return p.offset, p.kind == atOffset }

// Records returns how many records a position lies after the start, or, as a negative number, before the end. It is 0
// for other positions.
func (p Position) Records() int64 {
	switch p.kind {
	case afterStart:
		return p.offset
	case beforeEnd:
		return -p.offset
	}
	return 0
}

// Milli returns the time of a position for which IsTime is true, in milliseconds since 1970.
func (p Position) Milli() int64 { return p.milli }

// ZoneNote says how a time without a zone was read. It is empty for other positions.
func (p Position) ZoneNote() string { return p.local }

// ParsePosition reads a position as PositionHelp describes it.
func ParsePosition(text string, now time.Time) (Position, error) {
	switch text {
	case "start", "earliest", "beginning":
		return Position{kind: atStart}, nil
	case "end", "latest":
		return Position{kind: atEnd}, nil
	case "":
		return Position{}, errors.New("a position is missing. " + PositionHelp)
	}
	if ms, ok := strings.CutPrefix(text, "@"); ok {
		n, err := strconv.ParseInt(ms, 10, 64)
		if err != nil || n < 0 {
			return Position{}, fmt.Errorf("%q is not a time in milliseconds. %s", text, PositionHelp)
		}
		return Position{kind: atTime, milli: n}, nil
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		switch {
		case text[0] == '+':
			return Position{kind: afterStart, offset: n}, nil
		case text[0] == '-':
			return Position{kind: beforeEnd, offset: -n}, nil
		}
		return Position{kind: atOffset, offset: n}, nil
	}
	if t, local, ok := ParseTime(text, now); ok {
		p := Position{kind: atTime, milli: t.UnixMilli()}
		if local {
			zone, _ := t.Zone()
			p.local = fmt.Sprintf("%s is %s, in this machine's time zone (%s)", text, t.Format(time.RFC3339), zone)
		}
		return p, nil
	}
	if d, err := config.ParseDuration(strings.TrimPrefix(strings.TrimSuffix(text, " ago"), "-")); err == nil {
		return Position{kind: atTime, milli: now.Add(-d).UnixMilli()}, nil
	}
	return Position{}, fmt.Errorf("%q is not a position. %s", text, PositionHelp)
}

// ParseTime reads a date, or a date and a time of day. Without a zone, local is true, and the time
// is in the zone of now.
func ParseTime(text string, now time.Time) (t time.Time, local, ok bool) {
	switch text {
	case "now":
		return now, false, true
	case "today":
		return midnight(now, 0), true, true
	case "yesterday":
		return midnight(now, -1), true, true
	}
	text = strings.Replace(strings.ToUpper(text), " UTC", "Z", 1) // as BigQuery writes it
	text = strings.Replace(text, " ", "T", 1)
	for _, layout := range []string{"2006-01-02", "2006-01-02T15:04", "2006-01-02T15:04:05"} { // the last one takes fractions too
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, true, true
		}
		for _, zone := range []string{"Z07:00", "Z0700", " Z07:00", " Z0700", "Z07", " Z07"} {
			// In 2026-01-31-12, the last number is more likely an hour than a zone.
			if t, err := time.Parse(layout+zone, text); err == nil && layout+zone != "2006-01-02Z07" {
				return t, false, true
			}
		}
	}
	return time.Time{}, false, false
}

// midnight returns the beginning of a day, the given number of days after today.
func midnight(now time.Time, days int) time.Time {
	y, m, d := now.Date()
	return time.Date(y, m, d+days, 0, 0, 0, 0, now.Location())
}

// Extent is the range of offsets in a partition's log, from start up to but not including end.
type Extent struct{ Start, End int64 }

// In returns the offset of a position in a log. later is the offset of the first record at or after
// the position's time, or -1 if there is none. It counts Records as if every offset had one.
//
// inside is false if the log ends before the position. The caller must not treat that as the end of
// the log, because it might delete or skip every record. A position before the start becomes the
// start, because the records in between are gone.
func (p Position) In(log Extent, later int64, now time.Time) (at int64, inside bool) {
	switch p.kind {
	case atStart:
		at = log.Start
	case atEnd:
		at = log.End
	case atOffset:
		at = p.offset
	case afterStart:
		if p.offset > log.End-log.Start {
			return log.End, false
		}
		at = log.Start + p.offset
	case beforeEnd:
		at = log.End - p.offset
	case atTime:
		if later < 0 {
			return log.End, p.milli <= now.Add(futureSlack).UnixMilli()
		}
		at = min(later, log.End) // the record may have been written after the end was looked up
	}
	return min(max(at, log.Start), log.End), at <= log.End
}

// DeletedFrom reports whether the position is an absolute offset below the start of a log.
func (p Position) DeletedFrom(log Extent) bool { return p.kind == atOffset && p.offset < log.Start }

// futureSlack is how far a time may be ahead of this machine's clock before it counts as a time in
// the future.
const futureSlack = time.Minute
