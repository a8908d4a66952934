package auth

import (
	"net/netip"
	"strings"
	"testing"
)

func TestWhatEveryoneMayDoWithoutAnACL(t *testing.T) {
	p := &Policy{AllowUncovered: true}
	for _, c := range []struct {
		kind         ResourceType
		name         string
		open, closed []Operation
	}{
		{Cluster, ClusterName, []Operation{Create, Describe, DescribeConfigs, IdempotentWrite}, []Operation{Alter, AlterConfigs, ClusterAction}},
		{Topic, "_schemas", []Operation{Describe, DescribeConfigs}, []Operation{Read, Write, Create, Delete, Alter, AlterConfigs}},
		{Topic, "_schemas/orders-value", []Operation{Read, Write, Delete, AlterConfigs}, nil},
		{Group, "_schemas", []Operation{Read, Delete, AlterConfigs}, nil},
	} {
		if got := p.Allowed(User("a").Alone(), netip.Addr{}, c.kind, c.name); got&setOf(c.open...) != setOf(c.open...) || got&setOf(c.closed...) != 0 {
			t.Errorf("%s %s: %b, want %v and not %v", c.kind, c.name, got, c.open, c.closed)
		}
		for _, op := range c.closed {
			if rule := p.Rule(User("a").Alone(), netip.Addr{}, op, c.kind, c.name); !strings.Contains(rule, "needs an ACL") {
				t.Errorf("%s on %s %s is refused with %q", op, c.kind, c.name, rule)
			}
		}
	}
}
