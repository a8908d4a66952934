package config

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
)

// Groups is the table of group configs of Apache Kafka 4.x (GroupConfig, KIP-848). A config that is not set on a group
// has the value of the corresponding broker config.
var Groups = newTable("group", groupDefs())

func groupDefs() []*Def {
	defs := []*Def{
		{Name: "consumer.session.timeout.ms", Type: Int, Default: "45000", Min: 1, Max: maxInt,
			Synonyms: syn("group.consumer.session.timeout.ms"),
			Doc:      "How long a group member may go without a heartbeat before its partitions are reassigned, in milliseconds."},
		{Name: "consumer.heartbeat.interval.ms", Type: Int, Default: "5000", Min: 1, Max: maxInt,
			Synonyms: syn("group.consumer.heartbeat.interval.ms"),
			Doc:      "The heartbeat interval for the group's members, in milliseconds."},
		{Name: ShareRedeliveryDelay, Type: Int, Default: "0", Min: 0, Max: 3_600_000, Extra: true,
			Doc: "The backoff before a share group redelivers a record that was released or whose lock expired, in " +
				"milliseconds. It doubles with each delivery, up to one hour."},
	}
	defs = slices.Concat(defs, jobDefs(), shareDefs("group"), streamsDefs("group"))
	return append(defs, inertDefs("group", defs)...)
}

// ConsumerRegexRefresh is the broker config for how often subscriptions by regular expression are authorized again.
const ConsumerRegexRefresh = "group.consumer.regex.refresh.interval.ms"

// groupBrokerDefs returns the broker configs that bound the configs of groups, and others that concern groups.
func groupBrokerDefs() []*Def {
	of := func(name, def, doc string) *Def {
		return &Def{Name: name, Type: Int, Default: def, Doc: doc, ReadOnly: true, Min: 1, Max: maxInt}
	}
	defs := append(shareDefs("broker"), streamsDefs("broker")...)
	defs = append(defs, &Def{
		Name: ConsumerRegexRefresh, Type: Int, Default: "600000", Min: 10_000, Max: maxInt, ReadOnly: true, Internal: true,
		Doc: "How often a consumer group checks that its members may still describe the topics that their regular " +
			"expressions match, in milliseconds.",
	})
	for _, c := range []struct{ what, least, most string }{{"session.timeout.ms", "45000", "60000"},
		{"heartbeat.interval.ms", "5000", "15000"}} {
		defs = append(defs,
			of("group.consumer.min."+c.what, c.least,
				fmt.Sprintf("The minimum consumer.%s that can be set on a consumer group.", c.what)),
			of("group.consumer.max."+c.what, c.most,
				fmt.Sprintf("The maximum consumer.%s that can be set on a consumer group.", c.what)))
	}
	return defs
}

// DescribeGroup returns the configs of a group whose own settings are in set, as DescribeTopic
// does.
func (l Layers) DescribeGroup(set map[string]string, names []string) []Entry {
	return l.describe(Groups, set, names)
}

// AlterGroup applies ops to the configs set on a group, as AlterTopic does.
func AlterGroup(set map[string]string, ops []Op, l Layers) (map[string]string, error) {
	next, err := alter(Groups, set, ops, func(d *Def) string { return l.entry(d, set).Value })
	if err != nil {
		return nil, err
	}
	return next, validateGroup(set, next, l)
}

// validateGroup checks all configs of a group after a change: names, values, the bounds that the broker configs set, and
// that the session timeout is longer than the heartbeat interval. The messages begin like Kafka's.
func validateGroup(before, set map[string]string, l Layers) error {
	for _, name := range slices.Sorted(maps.Keys(set)) {
		value := set[name]
		if err := Groups.Validate(name, value); err != nil {
			return err
		}

		// Earlier releases stored any name, which must not prevent other changes.
		if name == StreamsAssignor && strings.TrimSpace(value) != stickyAssignor && value != before[name] {
			return &Error{Name: name, Value: value, kind: ErrInvalidValue, Reason: fmt.Sprintf(
				"%s '%.200s' is not a registered task assignor. Registered assignors are: [%s].", name, value, stickyAssignor)}
		}

		n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		if b := l.groupBounds(name); err == nil && (n < b.least || n > b.most) {
			return &Error{Name: name, Value: value, kind: ErrInvalidValue, Reason: name + " must be " + b.describe(n)}
		}
	}

	v := l.Group(set)
	for _, kind := range []string{"consumer", "share", "streams"} {
		name := kind + ".session.timeout.ms"
		if session, heartbeat := v.Int(name), v.Int(kind+".heartbeat.interval.ms"); session <= heartbeat {
			return &Error{Name: name, Value: strconv.FormatInt(session, 10), kind: ErrInvalidValue, Reason: fmt.Sprintf(
				"%s must be greater than %s.heartbeat.interval.ms, but they are %d and %d", name, kind, session, heartbeat)}
		}
	}
	return nil
}

// groupBounds are the inclusive bounds that broker configs set for a group config.
type groupBounds struct {
	least, most      int64
	minName, maxName string // the broker configs; "" if there is no such bound
}

// groupBounds returns the bounds of a group config.
func (l Layers) groupBounds(name string) groupBounds {
	kind, what, _ := strings.Cut(name, ".")
	what = strings.TrimPrefix(what, "num.")
	bound := func(side string, fallback int64) (int64, string) {
		name := "group." + kind + "." + side + "." + what
		n, err := strconv.ParseInt(l.BrokerValue(name), 10, 64)
		if err != nil {
			return fallback, ""
		}
		return n, name
	}

	var b groupBounds
	b.least, b.minName = bound("min", math.MinInt64)
	b.most, b.maxName = bound("max", math.MaxInt64)
	return b
}

// describe says what a value must be, given one that is out of bounds.
func (b groupBounds) describe(n int64) string {
	switch {
	case b.minName == "":
		return fmt.Sprintf("less than or equal to %d (%s), and is %d", b.most, b.maxName, n)
	case b.maxName == "":
		return fmt.Sprintf("greater than or equal to %d (%s), and is %d", b.least, b.minName, n)
	}
	return fmt.Sprintf("in the range %d to %d inclusive.", b.least, b.most)
}
