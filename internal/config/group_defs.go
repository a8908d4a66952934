package config

import (
	"fmt"
	"maps"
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

// groupBrokerDefs returns the broker configs that bound the configs of groups.
func groupBrokerDefs() []*Def {
	of := func(name, def, doc string) *Def {
		return &Def{Name: name, Type: Int, Default: def, Doc: doc, ReadOnly: true, Min: 1, Max: maxInt}
	}
	defs := append(shareDefs("broker"), streamsDefs("broker")...)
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
	return next, validateGroup(next, l)
}

// validateGroup checks all configs of a group: names, values, the bounds that the broker configs
// set, and that the session timeout is longer than the heartbeat interval.
func validateGroup(set map[string]string, l Layers) error {
	v := l.Group(set)
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if err := Groups.Validate(name, set[name]); err != nil {
			return err
		}
		n := v.Int(name)
		kind, what, _ := strings.Cut(name, ".")
		what = strings.TrimPrefix(what, "num.")
		least, err := strconv.ParseInt(l.BrokerValue("group."+kind+".min."+what), 10, 64)
		if err == nil && n < least {
			return &Error{Name: name, Value: set[name], kind: ErrInvalidValue,
				Reason: fmt.Sprintf("%s must be greater than or equal to %d (group.%s.min.%s), and is %d", name, least, kind, what, n)}
		}
		most, err := strconv.ParseInt(l.BrokerValue("group."+kind+".max."+what), 10, 64)
		if err == nil && n > most {
			return &Error{Name: name, Value: set[name], kind: ErrInvalidValue,
				Reason: fmt.Sprintf("%s must be less than or equal to %d (group.%s.max.%s), and is %d", name, most, kind, what, n)}
		}
	}
	for _, kind := range []string{"consumer", "share", "streams"} {
		name := kind + ".session.timeout.ms"
		if session, heartbeat := v.Int(name), v.Int(kind+".heartbeat.interval.ms"); session <= heartbeat {
			return &Error{Name: name, Value: strconv.FormatInt(session, 10), kind: ErrInvalidValue,
				Reason: fmt.Sprintf("%s (%d) must be above %s.heartbeat.interval.ms (%d)", name, session, kind, heartbeat)}
		}
	}
	return nil
}
