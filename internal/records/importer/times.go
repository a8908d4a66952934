package importer

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/storage/notation"
)

// TimeFormatHelp describes the values of Options.TimeFormat.
const TimeFormatHelp = "a pattern such as '%d/%m/%Y %H:%M', of %Y %y %m %b %B %d %a %A %H %I %p %M %S %f %z %F %T; or " +
	"unix, unix-ms, unix-us, unix-ns or excel for numbers"

// directives maps strftime directives to Go's time layouts.
var directives = map[string]string{"%Y": "2006", "%y": "06", "%m": "1", "%b": "Jan", "%B": "January", "%d": "2", "%a": "Mon", "%A": "Monday",
	"%H": "15", "%I": "3", "%p": "PM", "%M": "04", "%S": "05", "%f": "999999999", "%z": "Z07:00", "%F": "2006-1-2", "%T": "15:04:05"}

var (
	directive = regexp.MustCompile(`%.?|\d`) // Go's layouts would take a digit for a directive
	decimal   = regexp.MustCompile(`^[-+]?\d{1,20}(\.\d{1,20})?$`)
	mixedUp   = regexp.MustCompile(`(?:^|%[^HI])[^%]*%M|%[HI]:%m|%[mbBF].*%[HI][^%]*%m`)
	eitherWay = regexp.MustCompile(`^\d\d?([/-])\d\d?[/-]\d\d(\d\d)?\b`)
	// milliseconds has the length of each unit.
	milliseconds = map[string]*big.Rat{"unix": big.NewRat(1000, 1), "unix-ms": big.NewRat(1, 1), "unix-us": big.NewRat(1, 1e3),
		"unix-ns": big.NewRat(1, 1e6), "excel": big.NewRat(86_400_000, 1)}
)

// timeReader returns the function that reads times of a format. Those without a zone are in zone.
func timeReader(format string, zone *time.Location) (func(string) (time.Time, error), error) {
	if format == "" {
		return func(text string) (time.Time, error) { return anyTime(tidy(text), zone) }, nil
	}
	read := func(text string) (time.Time, bool) { return counted(text, format, zone) }
	if milliseconds[format] == nil {
		valid := strings.Contains(format, "%Y") || strings.Contains(format, "%y") || strings.Contains(format, "%F")
		layout := directive.ReplaceAllStringFunc(tidy(format), func(d string) string {
			valid = valid && directives[d] != ""
			return directives[d]
		})
		if !valid {
			return nil, fmt.Errorf("--time-format %q lacks the year, or has an unknown part: give %s", format, TimeFormatHelp)
		}
		if mixedUp.MatchString(format) {
			return nil, fmt.Errorf("--time-format %q mixes up %%m, the month, and %%M, the minute after an hour", format)
		}
		layout = strings.ReplaceAll(layout, "_", " ") // _2 is a directive of Go's too
		layouts := []string{layout, strings.Replace(layout, "Z07:00", "Z0700", 1), strings.Replace(layout, "Z07:00", "Z07", 1),
			strings.Replace(layout, "PM", "pm", 1)}
		read = func(text string) (time.Time, bool) {
			return byLayouts(strings.ReplaceAll(text, "_", " "), layouts, zone)
		}
	}
	return func(text string) (time.Time, error) {
		at, ok := read(tidy(text))
		if !ok {
			return at, fmt.Errorf("%q is not a time in the --time-format %s", text, format)
		}
		return at, nil
	}, nil
}

// tidy replaces each run of white space with one plain space. Some programs write a narrow space before AM.
func tidy(text string) string { return strings.Join(strings.Fields(text), " ") }

func byLayouts(text string, layouts []string, zone *time.Location) (time.Time, bool) {
	for _, layout := range layouts {
		in := zone
		if strings.HasSuffix(layout, "Z") || strings.HasSuffix(layout, "UTC") || strings.HasSuffix(layout, "GMT") {
			in = time.UTC
		}
		if at, err := time.ParseInLocation(layout, text, in); err == nil {
			return at, true
		}
	}
	return time.Time{}, false
}

// counted reads a number of units since 1970, or of a spreadsheet's days since 30 December 1899.
func counted(text, unit string, zone *time.Location) (time.Time, bool) {
	if text = strings.Replace(text, ",", ".", 1); !decimal.MatchString(text) {
		return time.Time{}, false
	}
	n, _ := new(big.Rat).SetString(text)
	ms, err := strconv.ParseInt(n.Mul(n, milliseconds[unit]).FloatString(0), 10, 64)
	at := time.UnixMilli(ms)
	if unit == "excel" {
		const day = 86_400_000
		at = time.Date(1899, 12, 30+int(ms/day), 0, 0, int(ms%day/1000), int(ms%1000)*1e6, zone)
	}
	return at, err == nil && at.Year() >= 1900 && at.Year() <= 2261 // the client counts nanoseconds
}

// dates are the unambiguous date layouts, and clocks are the time-of-day layouts that may follow them.
var (
	dates = []string{"2.1.2006", "2006-1-2", "2006/1/2", "2006.1.2", "2. 1. 2006", "2-Jan-2006", "2 Jan 2006", "2 January 2006",
		"Jan 2, 2006", "January 2, 2006", "Mon, 2 Jan 2006", "Monday, January 2, 2006"}
	clocks = []string{"", " 15:04", " 15:04:05", ", 15:04", ", 15:04:05", " 3:04 PM", " 3:04:05 PM", ", 3:04 PM", ", 3:04:05 PM",
		" 15:04:05 Z0700", " 15:04:05 Z07:00", " 15:04:05 UTC", " 15:04:05 GMT"}
	plainLayouts = func() (all []string) {
		for _, date := range dates {
			for _, clock := range clocks {
				all = append(all, date+clock)
			}
		}
		return all
	}()
)

// anyTime reads a time whose form has only one meaning.
func anyTime(text string, zone *time.Location) (time.Time, error) {
	// A number counts as Unix seconds or milliseconds only in a plausible range. Numbers outside it mean something
	// else, such as 20260131, a spreadsheet's days, or microseconds.
	if n, err := strconv.ParseFloat(text, 64); err == nil {
		unit := "unix"
		if n >= 1e11 {
			unit, n = "unix-ms", n/1000
		}
		if at, _ := counted(text, unit, zone); !at.IsZero() && n >= 1e8 && n < 1e10 { // from 1973 to 2286
			return at, nil
		}
	}
	if at, _, ok := notation.ParseTime(text, time.Now().In(zone)); ok && text[0] <= '9' { // not "today"
		return at, nil
	}
	if at, ok := byLayouts(text, plainLayouts, zone); ok {
		return at, nil
	}
	// Even an unambiguous date such as 28/01/2026 is rejected. Otherwise an import would stop halfway, at the first
	// date whose day is 12 or lower.
	if m := eitherWay.FindStringSubmatch(text); m != nil {
		rest := m[1] + "%Y"
		if m[2] == "" {
			rest = m[1] + "%y"
		}
		rest += []string{"", " %H:%M", " %H:%M:%S"}[min(strings.Count(text, ":"), 2)]
		if strings.HasSuffix(strings.ToUpper(text), "M") {
			rest = strings.Replace(rest, "%H", "%I", 1) + " %p"
		}
		return time.Time{}, fmt.Errorf("dates like %q may begin with the day or the month: give --time-format "+
			"'%%d%s%%m%s' or '%%m%[2]s%%d%[3]s'", text, m[1], rest)
	}
	return time.Time{}, fmt.Errorf("%q is not a time like 2026-01-31 12:00: give --time-format, %s", text, TimeFormatHelp)
}

// timeOf reads the time of a record.
func (w *Reader) timeOf(text string) (time.Time, error) {
	if strings.TrimSpace(text) == "" {
		return time.Time{}, errors.New("the time is empty: fill it in, or remove the row if it has no data, such as one of totals or units")
	}
	at, err := w.readTime(text)
	if w.TimeFormat == "" && w.sent == w.Skip && err == nil {
		if _, err := time.Parse("200601021504", tidy(text)); err == nil {
			w.Note(fmt.Sprintf("%s is read as milliseconds since 1970: for a date, give --time-format %%Y%%m%%d%%H%%M", text))
		}
	}
	if zone, offset := at.Zone(); offset != 0 && w.sent == w.Skip { // once
		inUTC, _ := timeReader(w.TimeFormat, time.UTC)
		if other, _ := inUTC(text); err == nil && !other.Equal(at) {
			w.Note(fmt.Sprintf("times without a zone are read in this machine's (%s): the variable TZ names another", zone))
		}
	}
	return at, err
}
