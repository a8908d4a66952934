package change

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/config"
)

// leastPlain is the least number that a config which deletes data takes without a unit. Whoever types a lower one most
// likely means hours, days or gigabytes.
const leastPlain = 1000

// impliedUnit returns the unit of a plain number in a config that deletes data, and two likelier units. It returns ""
// for the other configs.
func impliedUnit(table *config.Table, def *config.Def) (unit string, likelier [2]string) {
	switch {
	case !def.LosesData || table == config.Groups:
	case strings.HasSuffix(def.Name, ".ms"):
		return "ms", [2]string{"h", "d"}
	case strings.HasSuffix(def.Name, ".bytes"):
		return "B", [2]string{"MiB", "GiB"}
	}
	return "", likelier
}

// ParseConfigValue converts a value as users type it, such as 7d or 1GB, to Kafka's form. The value of an unknown config
// passes unchanged, because the cluster may know it.
func ParseConfigValue(table *config.Table, name, typed string) (string, error) {
	def, known := table.Lookup(name)
	if !known {
		return typed, nil
	}

	if strings.Contains(name, "retention.") && def.LosesData && def.Min < 0 && strings.EqualFold(typed, "forever") {
		return "-1", nil
	}

	n, err := strconv.Atoi(strings.TrimSpace(typed))
	unit, likelier := impliedUnit(table, def)
	if err == nil && unit != "" && n > 0 && n < leastPlain {
		return "", fmt.Errorf("%s=%d needs a unit, because it would mean %[2]d%s: write %[2]d%[4]s, %[2]d%[5]s or %[2]d%[3]s",
			name, n, unit, likelier[0], likelier[1])
	}
	return def.FromTyped(typed)
}

// TypedValue is the inverse of ParseConfigValue.
func TypedValue(table *config.Table, name, value string) string {
	def, known := table.Lookup(name)
	if !known {
		return value
	}
	if typed := def.InUnits(value); typed != "" {
		return typed
	}

	if n, err := strconv.ParseInt(value, 10, 64); err == nil && n > 0 && n < 1e12 { // A duration ends at 292 years.
		unit, _ := impliedUnit(table, def)
		return value + unit
	}
	return value
}

// PlainValue returns a value in Kafka's form, but with its unit if ParseConfigValue needs that.
func PlainValue(table *config.Table, name, value string) string {
	_, err := ParseConfigValue(table, name, value)
	if err != nil {
		return TypedValue(table, name, value)
	}
	return value
}

// Edit is the change of one config.
type Edit struct {
	Op    kadm.IncrementalOp
	Name  string
	Value string // in Kafka's form
	// Typed is the value as the user gave it. An edit without it gets no notes, which suits a file that has its own.
	Typed string
}

// ParseEdit parses the value of an edit. An edit that deletes has none.
func ParseEdit(table *config.Table, op kadm.IncrementalOp, name, typed string) (Edit, error) {
	if op == kadm.DeleteConfig {
		return Edit{Op: op, Name: name}, nil
	}
	value, err := ParseConfigValue(table, name, typed)
	return Edit{Op: op, Name: name, Value: value, Typed: typed}, err
}

// ParseEdits parses arguments of the form NAME=VALUE. If a name is repeated, its last value counts.
func ParseEdits(table *config.Table, op kadm.IncrementalOp, arguments []string) ([]Edit, error) {
	var edits []Edit
	var errs []error
	places := map[string]int{}
	for _, argument := range arguments {
		name, typed, ok := strings.Cut(argument, "=")
		if !ok || name == "" {
			return nil, fmt.Errorf("%q is not name=value", argument)
		}

		edit, err := ParseEdit(table, op, name, typed)
		errs = append(errs, err)
		if place, repeated := places[name]; repeated {
			edits[place] = edit
			continue
		}
		places[name] = len(edits)
		edits = append(edits, edit)
	}
	return edits, errors.Join(errs...)
}

// argument returns the edit as ParseEdits reads it.
func (e Edit) argument(table *config.Table) string {
	if e.Op == kadm.DeleteConfig {
		return e.Name
	}
	return e.Name + "=" + TypedValue(table, e.Name, e.Value)
}

// noteEdits explains the values that may not do what their user expects.
func noteEdits(c *client.Cluster, table *config.Table, edits []Edit) {
	for _, e := range edits {
		def, known := table.Lookup(e.Name)
		deletes := e.Op == kadm.DeleteConfig
		if !known && deletes { // The cluster accepts that.
			c.Note(e.Name + " is not a known config: check its spelling")
		}
		if !known || deletes || e.Typed == "" {
			continue
		}

		if n, err := config.ParseBytes(e.Typed); err == nil && strconv.FormatInt(n, 10) == e.Value {
			c.Note(config.SayBytes(e.Typed)) // A user may read 5m as minutes.
		}
		c.Note(table.Caveat(e.Name, e.Value))
		if def.Inert {
			c.Note(e.Name + ": " + def.Doc)
		}
	}
}
