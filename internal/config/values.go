package config

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Values are the effective configs of one topic or group: its own overrides, then the broker configs,
// then the built-in defaults. An invalid value, which another version of Chronik may have stored, is
// skipped in favor of the next source.
//
// The methods return zero for a name that does not exist and for a config that has no value.
type Values struct {
	table  *Table
	set    map[string]string
	layers Layers
}

// Topic returns the effective values of a topic whose own settings are in set.
func (l Layers) Topic(set map[string]string) Values { return Values{Topics, set, l} }

// Group returns the effective values of a group whose own settings are in set.
func (l Layers) Group(set map[string]string) Values { return Values{Groups, set, l} }

// String returns a value without white space around it.
func (v Values) String(name string) string {
	d, ok := v.table.Lookup(name)
	if !ok {
		return ""
	}
	for _, c := range v.layers.resolve(d, v.set) {
		if value := d.convert(c); d.Validate(value) == nil {
			return strings.TrimSpace(d.InForce(value))
		}
	}
	return ""
}

// Placeholder returns the placeholder that DescribeConfigs has shown in place of the effective value, or "". The other
// methods skip such a value as invalid.
func (v Values) Placeholder(name string) string {
	d, ok := v.table.Lookup(name)
	if !ok {
		return ""
	}
	if e := v.layers.entry(d, v.set); e.Source == SourceStatic && HasPlaceholder(e.Value) {
		return e.Value
	}
	return ""
}

// Int returns a Short, Int or Long.
func (v Values) Int(name string) int64 {
	n, _ := strconv.ParseInt(v.String(name), 10, 64) // String returns a value that parses, or ""
	return n
}

// Bool returns a Boolean.
func (v Values) Bool(name string) bool {
	b, _ := parseBool(v.String(name))
	return b
}

// Float returns a Double.
func (v Values) Float(name string) float64 {
	f, _ := strconv.ParseFloat(v.String(name), 64)
	return f
}

// Has reports whether a List contains an element.
func (v Values) Has(name, element string) bool {
	return slices.Contains(SplitList(v.String(name)), element)
}

// Duration returns a number of milliseconds as a duration, capped at the longest duration (292
// years).
func (v Values) Duration(name string) time.Duration { return Milliseconds(v.Int(name)) }

// Milliseconds turns milliseconds into a duration, capped at the longest duration (292 years). A
// negative number gives a negative duration.
func Milliseconds(ms int64) time.Duration {
	const most = math.MaxInt64 / int64(time.Millisecond)
	switch {
	case ms < 0:
		return -1
	case ms > most:
		return math.MaxInt64
	}
	return time.Duration(ms) * time.Millisecond
}

// ValidateTopic checks everything that is set, or would be, on a topic: names, values, and values against each other
// with the defaults from l. It reports the first problem in order of name; the error is an *Error.
func ValidateTopic(set map[string]string, l Layers) error {
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if err := Topics.Validate(name, set[name]); err != nil {
			return err
		}
	}
	v := l.Topic(set)
	if least, most := v.Int("min.compaction.lag.ms"), v.Int("max.compaction.lag.ms"); least > most {
		return &Error{Name: "min.compaction.lag.ms", Value: strconv.FormatInt(least, 10), kind: ErrInvalidValue,
			Reason: fmt.Sprintf("min.compaction.lag.ms (%d) must not be above max.compaction.lag.ms (%d)", least, most)}
	}
	return nil
}

// List returns the elements of a list.
func (v Values) List(name string) []string { return SplitList(v.String(name)) }
