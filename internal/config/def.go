// Package config defines and validates all of Chronik's configuration: the topic, broker and group configs that Kafka
// clients see, and the node settings from flags, environment variables and the config file.
//
// A config has a dotted name in Kafka's style, such as retention.ms. A setting is one of the node's own options, such
// as --data-dir. A setting is given if the operator has set it explicitly. The value in force is the effective value.
// An inert config is accepted and shown, but has no effect. A problem is an error that prevents startup, and a note is
// a warning for the log.
//
// To add a topic config, define it in topic_defs.go and read it by name with Layers.Topic. Partitions
// read theirs in partition.NewTopicConfig. "make docs" regenerates the reference pages. A Def carries the
// properties of its config, and other packages derive their lists from them with Table.Names.
//
// Tables are built once and never change, so that concurrent readers need no lock. Only Load reads
// a file.
package config

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Type is the type of a Kafka config, numbered as in DescribeConfigs (KIP-569).
type Type int8

// The types of Kafka configs.
const (
	Boolean Type = 1
	String  Type = 2
	Int     Type = 3 // 32 bits
	Short   Type = 4 // 16 bits
	Long    Type = 5 // 64 bits
	Double  Type = 6
	List    Type = 7 // comma-separated
)

// Source says where a config's value comes from, numbered as in DescribeConfigs (KIP-226). Of
// several values of a topic or broker config, the one with the lowest number is in force.
type Source int8

// The sources of a config's value.
const (
	SourceTopic          Source = 1 // set on the topic
	SourceBroker         Source = 2 // set at run time on one broker
	SourceClusterDefault Source = 3 // set at run time for all brokers
	SourceStatic         Source = 4 // the broker's flags, environment or file
	SourceDefault        Source = 5 // built in
	SourceGroup          Source = 8 // set on the group
)

var (
	// ErrUnknownName matches the error for a config name that does not exist.
	ErrUnknownName = errors.New("unknown config name")
	// ErrInvalidValue matches the error for a value that a config does not accept.
	ErrInvalidValue = errors.New("invalid config value")
	// ErrReadOnly matches the error for changing a broker config that can't change while the broker
	// runs.
	ErrReadOnly = errors.New("config is read-only")
	// ErrNullValue matches the error for an operation that makes no sense: it has no value and
	// needs one, is of an unknown kind, or is the second one on its config.
	ErrNullValue = errors.New("null config value")
)

// Error describes one invalid config. It matches one of this package's Err values.
type Error struct {
	Name   string
	Value  string
	Reason string // the message, with a suggested action if one is known
	kind   error
}

// Error implements error.
func (e *Error) Error() string { return e.Reason }

// Unwrap returns the kind: ErrUnknownName, ErrInvalidValue, ErrReadOnly or ErrNullValue.
func (e *Error) Unwrap() error { return e.kind }

// Synonym is a broker config that gives a topic or group config its default.
type Synonym struct {
	Name string
	// Factor converts the broker config's unit to the topic config's, for example 3600000 from
	// hours to milliseconds.
	Factor int64
}

// Def defines one config: its description for clients, and the values that it accepts.
type Def struct {
	Name string
	Type Type
	// Default is the built-in value. With NullDefault there is none.
	Default     string
	NullDefault bool
	// Doc describes the config in a sentence or two, for clients and the manual.
	Doc string
	// Min and Max bound numbers, both inclusive.
	Min, Max float64
	// clamped marks a number for which Kafka allows more than Min to Max. widen moves that range to supported.
	clamped bool
	// supported, if set, is the range to which values between Min and Max are clamped (see InForce).
	supported *bounds
	// OneOf, if set, lists all accepted values of a String or of the elements of a List.
	OneOf []string
	// anyCase accepts a String's values in upper and lower case.
	anyCase bool
	// Repeats accepts a List that contains an element twice, which then counts once.
	Repeats bool
	// Synonyms are the broker configs that give a topic or group config its default; earlier ones
	// win.
	Synonyms []Synonym
	// fallbacks are the broker configs that apply, in this order, if this broker config is not set.
	fallbacks []string
	// Inert marks a config of Kafka's that is accepted, stored and shown, but changes nothing.
	Inert bool
	// ReadOnly marks a broker config that can't be changed while the broker runs.
	ReadOnly bool
	// ForAll marks a broker config that can be changed only for all brokers at once.
	ForAll bool
	// Internal marks a config that DescribeConfigs lists only if it is set.
	Internal bool
	// OnRequest marks a broker config that DescribeConfigs lists only if it is set or asked for by name.
	OnRequest bool
	// removed marks a config that Kafka no longer has.
	removed bool
	// ChronikOnly marks a config that Kafka lacks.
	ChronikOnly bool
	// Extra implies ChronikOnly. Such a config is listed only if it is set or asked for by
	// name, so that tools can copy the list to Kafka.
	Extra bool
	// Secret marks a config whose value is never shown.
	Secret bool
	// Security marks a config that would protect listeners. A value that asks for protection is
	// refused (refuseSecurity).
	Security bool
	// check is an optional validation in addition to the fields above.
	check *rule

	// Mirroring says when a cluster link copies a topic config from its source.
	Mirroring Mirroring
	// Agreement says whether a broker config may differ between nodes.
	Agreement Agreement
	// LosesData marks a config of which some change loses data. Package dataloss decides which changes do.
	LosesData bool
	// Authorization marks a dynamic broker config that decides what the ACLs allow. Only super users may change it,
	// and neither AlterConfigs nor chronik apply removes it merely because the request does not know it.
	Authorization bool
}

// rule says which values a config accepts.
type rule struct {
	accepts string // describes the accepted values; it follows "must be" in errors
	why     string // the reason for the rule; may be empty
	holds   func(value string) bool
}

// Valid describes the accepted values, for messages and the manual; "" if every value of the type
// is accepted.
func (d *Def) Valid() string {
	switch {
	case d.check != nil:
		return d.check.accepts
	case len(d.OneOf) > 0:
		return "one of " + strings.Join(d.OneOf, ", ")
	case d.Type == Boolean:
		return "true or false"
	case d.Type == Int || d.Type == Short || d.Type == Long || d.Type == Double:
		lo, hi := d.Min, d.Max
		tmin, tmax := limits(d.Type)
		switch {
		case lo > tmin && hi < tmax:
			return fmt.Sprintf("%s to %s", number(lo), number(hi))
		case lo > tmin:
			return "at least " + number(lo)
		case hi < tmax:
			return "at most " + number(hi)
		}
	}
	return ""
}

func number(f float64) string {
	if math.Abs(f) > math.MaxInt64 {
		return strconv.FormatFloat(f, 'g', -1, 64)
	}
	return strconv.FormatFloat(f, 'f', -1, 64)
}

func limits(t Type) (lo, hi float64) {
	switch t {
	case Short:
		return math.MinInt16, math.MaxInt16
	case Int:
		return math.MinInt32, math.MaxInt32
	case Long:
		return math.MinInt64, math.MaxInt64
	default:
		return math.Inf(-1), math.Inf(1)
	}
}

// Validate checks a value as Kafka does: it ignores white space around numbers, booleans and list
// elements, and the case of booleans. The error is an *Error that matches ErrInvalidValue.
func (d *Def) Validate(value string) error {
	if d.Security {
		return refuseSecurity(d.Name, value)
	}
	reason := d.refuse(value)
	if reason == "" && d.check != nil && !d.check.holds(value) {
		if reason = "must be " + d.check.accepts; d.check.why != "" {
			reason += ": " + d.check.why
		}
	}
	if reason == "" {
		return nil
	}
	shown := bare(value)
	if d.Secret {
		value, shown = "", "(not shown)"
	}
	return &Error{Name: d.Name, Value: value, kind: ErrInvalidValue, Reason: fmt.Sprintf("Invalid value %s for configuration %s: %s", shown, d.Name, reason)}
}

// clip quotes a value for an error, and shortens it: a client may have sent megabytes.
func clip(v string) string {
	const most = 128
	if len(v) > most {
		return strconv.Quote(v[:most]) + "..."
	}
	return strconv.Quote(v)
}

// bare is clip for the messages in which Kafka has no quotes. It keeps them if the value would be hard to make out.
func bare(v string) string {
	quoted := clip(v)
	if v == "" || strings.Contains(v, " ") || quoted != `"`+v+`"` {
		return quoted
	}
	return v
}

// refuse returns why a value does not fit the config's type, range or OneOf, or "" if it fits.
func (d *Def) refuse(value string) string {
	switch d.Type {
	case Boolean:
		if _, ok := parseBool(value); !ok {
			return "must be true or false"
		}
	case Int, Short, Long, Double:
		return d.refuseNumber(value)
	case String:
		if value = strings.TrimSpace(value); d.anyCase {
			value = strings.ToLower(value)
		}
		if len(d.OneOf) > 0 && !slices.Contains(d.OneOf, value) {
			return "String must be one of: " + strings.Join(d.OneOf, ", ")
		}
	case List:
		seen := make(map[string]bool)
		for _, v := range SplitList(value) {
			if v == "" {
				return "must not have empty elements"
			}
			if len(d.OneOf) > 0 && !slices.Contains(d.OneOf, v) {
				return "each element must be " + d.Valid()
			}
			if seen[v] && !d.Repeats {
				return fmt.Sprintf("contains %s twice", clip(v))
			}
			seen[v] = true
		}
	}
	return ""
}

func (d *Def) refuseNumber(value string) string {
	v := strings.TrimSpace(value)
	var f float64
	switch d.Type {
	case Double:
		var err error
		if f, err = strconv.ParseFloat(v, 64); err != nil || math.IsNaN(f) || strings.Contains(v, "_") {
			return "not a number"
		}
	default:
		bits := map[Type]int{Short: 16, Int: 32, Long: 64}[d.Type]
		n, err := strconv.ParseInt(v, 10, bits)
		if errors.Is(err, strconv.ErrRange) {
			return fmt.Sprintf("does not fit into %d bits", bits)
		}
		if err != nil {
			return "not a whole number"
		}
		f = float64(n)
	}

	switch {
	case f >= d.Min && f <= d.Max:
		return ""
	case d.check != nil:
		return "must be " + d.Valid()
	case f < d.Min:
		return "Value must be at least " + number(d.Min)
	}
	return "Value must be no more than " + number(d.Max)
}

// SplitList splits the value of a List. A blank value is an empty list.
func SplitList(value string) []string {
	if strings.TrimSpace(value) == "" {
		return nil
	}
	parts := strings.Split(value, ",")
	for i := range parts {
		parts[i] = strings.TrimSpace(parts[i])
	}
	return parts
}

func parseBool(value string) (v, ok bool) {
	switch strings.ToLower(strings.TrimSpace(value)) {
	case "true":
		return true, true
	case "false":
		return false, true
	}
	return false, false
}

// Table is a set of configs, by name.
type Table struct {
	kind     string // topic, broker or group
	defs     []*Def // sorted by name
	declared []*Def // in the order of their definitions
	index    map[string]*Def
}

func newTable(kind string, defs []*Def) *Table {
	t := &Table{kind: kind, defs: defs, declared: slices.Clone(defs), index: make(map[string]*Def, len(defs))}
	slices.SortFunc(t.defs, func(a, b *Def) int { return strings.Compare(a.Name, b.Name) })
	for _, d := range defs {
		if t.index[d.Name] != nil {
			panic("config: " + d.Name + " is defined twice")
		}
		if lo, hi := limits(d.Type); d.Min == 0 && d.Max == 0 {
			d.Min, d.Max = lo, hi
		}
		d.ChronikOnly = d.ChronikOnly || d.Extra
		t.index[d.Name] = d
	}
	return t
}

// Defs returns the configs in order of name. The caller must not change them.
func (t *Table) Defs() []*Def { return t.defs }

// Lookup finds a config; ok is false for an unknown name.
func (t *Table) Lookup(name string) (d *Def, ok bool) {
	d, ok = t.index[name]
	return d, ok
}

// Find is Lookup with an error that matches ErrUnknownName.
func (t *Table) Find(name string) (*Def, error) {
	if d, ok := t.index[name]; ok {
		return d, nil
	}
	return nil, &Error{Name: name, kind: ErrUnknownName, Reason: fmt.Sprintf("Unknown %s config name: %s", t.kind, clip(name))}
}

// Validate checks one name and value.
func (t *Table) Validate(name, value string) error {
	d, err := t.Find(name)
	if err != nil {
		return err
	}
	return d.Validate(value)
}

// fixed returns an error if the config can't be changed while the broker runs.
func (d *Def) fixed(name, value string) error {
	if !d.ReadOnly {
		return nil
	}

	advice := "Change its flag, variable or file, and restart the broker."
	if d.Inert {
		advice = d.Doc
	}
	reason := fmt.Sprintf("Cannot update these configs dynamically: [%s]. %s", name, advice)
	return &Error{Name: name, Value: value, kind: ErrReadOnly, Reason: reason}
}
