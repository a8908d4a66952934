package config

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Layers are the broker configs, by Kafka's names, that supply the values that are not set on a topic or group. The
// built-in defaults apply if no layer has a value. The maps are only read, and any of them may be nil.
type Layers struct {
	Broker  map[string]string // set at run time on this broker
	Cluster map[string]string // set at run time for all brokers
	Static  map[string]string // from the broker's flags, environment or file
}

// Candidate is a config's value from one source. The candidate with the highest precedence takes
// effect, and the others are fallbacks.
type Candidate struct {
	Name   string // of the config, or of a broker config that gives it its default
	Value  string
	Source Source
}

// Entry is a config with its effective value.
type Entry struct {
	Def *Def
	// Value is the effective value as it was set (see Def.InForce); with Null there is none.
	Value  string
	Null   bool
	Source Source
	// Synonyms are all values of the config, the one in force first (KIP-226), followed by the values of the broker
	// configs that it falls back to.
	Synonyms []Candidate
}

// resolve returns all values of a config, highest precedence first. set holds the configs set on the topic or group,
// and is nil for a broker.
func (l Layers) resolve(d *Def, set map[string]string) []Candidate {
	var out []Candidate
	if v, ok := set[d.Name]; ok {
		src := SourceTopic
		if Groups.index[d.Name] == d {
			src = SourceGroup
		}
		out = append(out, Candidate{d.Name, v, src})
	}
	names := d.Synonyms
	if Brokers.index[d.Name] == d { // a broker config has its value under its own name
		names = []Synonym{{Name: d.Name, Factor: 1}}
	}
	for _, s := range names {
		for _, layer := range []struct {
			m   map[string]string
			src Source
		}{{l.Broker, SourceBroker}, {l.Cluster, SourceClusterDefault}, {l.Static, SourceStatic}} {
			if v, ok := layer.m[s.Name]; ok {
				out = append(out, Candidate{s.Name, v, layer.src})
			}
		}
	}
	for _, s := range names {
		if b, ok := Brokers.Lookup(s.Name); ok && !b.NullDefault {
			return append(out, Candidate{s.Name, b.Default, SourceDefault})
		}
	}
	if len(names) == 0 && !d.NullDefault {
		out = append(out, Candidate{d.Name, d.Default, SourceDefault})
	}
	return out
}

// convert returns a candidate's value in the unit of d.
func (d *Def) convert(c Candidate) string {
	if c.Name == d.Name {
		return c.Value
	}
	if d.Name == "retention.ms" && strings.HasPrefix(strings.TrimSpace(c.Value), "-") {
		return "-1" // for a broker, any negative number means no limit
	}
	for _, s := range d.Synonyms {
		if s.Name == c.Name && s.Factor > 1 {
			n, err := strconv.ParseInt(strings.TrimSpace(c.Value), 10, 64)
			if err != nil {
				return c.Value // the caller finds that it is not a number
			}
			if n >= 0 {
				n *= s.Factor // below 2^31 times 3600000: no overflow
			}
			return strconv.FormatInt(n, 10)
		}
	}
	return c.Value
}

func (l Layers) entry(d *Def, set map[string]string) Entry {
	e := Entry{Def: d, Synonyms: l.resolve(d, set)}
	if len(e.Synonyms) == 0 {
		e.Null, e.Source = true, SourceDefault
		return e
	}
	e.Value, e.Source = d.convert(e.Synonyms[0]), e.Synonyms[0].Source
	for _, name := range d.fallbacks {
		e.Synonyms = append(e.Synonyms, l.resolve(Brokers.index[name], nil)...)
	}
	return e
}

// DescribeTopic returns the configs of a topic whose own settings are in set, in order of name:
// those in names, or all if names is nil. Like Kafka, it leaves out names that do not exist.
func (l Layers) DescribeTopic(set map[string]string, names []string) []Entry {
	return l.describe(Topics, set, names)
}

// DescribeBroker returns a broker's configs, as DescribeTopic does.
func (l Layers) DescribeBroker(names []string) []Entry { return l.describe(Brokers, nil, names) }

// DescribeClusterDefault returns the configs set at run time for all brokers. Kafka returns these
// for the broker with an empty name.
func (l Layers) DescribeClusterDefault(names []string) []Entry {
	var out []Entry
	for _, name := range slices.Sorted(maps.Keys(l.Cluster)) {
		d, ok := Brokers.Lookup(name)
		if !ok || !wanted(names, name) {
			continue
		}
		c := Candidate{name, l.Cluster[name], SourceClusterDefault}
		out = append(out, Entry{Def: d, Value: c.Value, Source: c.Source, Synonyms: []Candidate{c}})
	}
	return out
}

func (l Layers) describe(t *Table, set map[string]string, names []string) []Entry {
	var out []Entry
	for _, d := range t.Defs() {
		if _, isSet := set[d.Name]; !wanted(names, d.Name) || d.Extra && !isSet && names == nil {
			continue
		}

		e := l.entry(d, set)
		notRequested := d.OnRequest && names == nil && e.Source == SourceDefault
		if e.listed() && !notRequested {
			out = append(out, e)
		}
	}
	return out
}

// listed reports whether DescribeConfigs shows the entry. As in Kafka, an internal config is shown once it is set. A
// config that Kafka has removed stays hidden if only the node's file has it, so that admin UIs do not mistake the cluster
// for an old one.
func (e Entry) listed() bool {
	isLeftover := e.Def.removed && e.Source == SourceStatic
	return !e.Def.Internal || e.Source != SourceDefault && !isLeftover
}

func wanted(names []string, name string) bool { return names == nil || slices.Contains(names, name) }

// BrokerValue returns the effective value of one broker config, without white space around it; "" if
// there is none.
func (l Layers) BrokerValue(name string) string {
	d, ok := Brokers.Lookup(name)
	if !ok {
		return ""
	}
	return strings.TrimSpace(d.InForce(l.entry(d, nil).Value))
}

// IsSet reports whether a broker config was set, and has not just its default.
func (l Layers) IsSet(name string) bool {
	d, ok := Brokers.Lookup(name)
	return ok && l.entry(d, nil).Source != SourceDefault
}

// BrokerNumber returns the effective value of a broker config that is a whole number; 0 if there is
// none.
func (l Layers) BrokerNumber(name string) int64 {
	n, err := strconv.ParseInt(l.BrokerValue(name), 10, 64)
	if err != nil {
		return 0
	}
	return n
}
