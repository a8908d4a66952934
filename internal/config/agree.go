package config

import (
	"slices"
	"strings"
)

// AccessConfigs are the broker configs for authentication and authorization. If they differ between
// nodes, a client's access depends on which node it connects to.
var AccessConfigs = WithAgreement(MustAgree)

// SharedConfigs returns the other broker configs that should be the same on all nodes. If they
// differ, topics, groups and transactions change their behaviour with the node that leads them.
func SharedConfigs() []string {
	names := WithAgreement(ShouldAgree)
	for _, d := range Brokers.defs {
		begins := func(prefix string) bool { return strings.HasPrefix(d.Name, prefix) }
		if !d.Inert && (defaultOf(d.Name) != nil || slices.ContainsFunc([]string{"group.", "offset", "transaction"}, begins)) {
			names = append(names, d.Name)
		}
	}
	return names
}

// Canonical returns the same text for values of the config that mean the same.
func (d *Def) Canonical(value string) string {
	value = strings.TrimSpace(d.InForce(value))
	switch {
	case d.Type == Boolean || d.anyCase:
		return strings.ToLower(value)
	case d.Name == ConsumerAssignors: // The order matters, because the first assignor is the default.
		return strings.Join(AssignorNames(value), ",")
	case d.Name == KerberosRules: // The first rule that applies counts.
		return strings.Join(SplitList(value), ",")
	case d.Type == List:
		list := SplitList(value)
		slices.Sort(list)
		return strings.Join(list, ",")
	}
	return value
}
