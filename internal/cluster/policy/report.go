package policy

import (
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
)

// Report says how the existing topics stand to a policy.
type Report struct {
	Policy
	Usage Usage `json:"usage"`
	// Violations has the exceeded budgets, and then the rules that single topics break, in order of name.
	Violations []Violation `json:"violations,omitempty"`
}

// Reports returns a report for each policy, in order of prefix.
func (l *Ledger) Reports() []Report {
	broken := map[string][]Violation{} // by prefix
	for _, t := range l.topics {
		if !t.examined {
			t.broken = l.brokenRules(t.Topic)
			t.examined = true
		}
		for _, v := range t.broken {
			broken[v.Prefix] = append(broken[v.Prefix], v)
		}
	}

	var reports []Report
	for _, p := range l.set.All() {
		slices.SortStableFunc(broken[p.Prefix], func(a, b Violation) int { return strings.Compare(a.Topic, b.Topic) })
		report := l.budgetReport(l.set.byPrefix[p.Prefix])
		report.Violations = append(report.Violations, broken[p.Prefix]...)
		reports = append(reports, report)
	}
	return reports
}

// budgetReport returns a policy's usage on the node where it is highest, and the budgets that it exceeds.
func (l *Ledger) budgetReport(p *compiled) Report {
	report := Report{Policy: p.Policy}
	for _, node := range l.nodes {
		if usage := l.tally(node, p).usage(); usage.Bytes >= report.Usage.Bytes {
			report.Usage = usage
		}
	}

	if used := report.Usage.Partitions; p.MaxPartitions > 0 && used > p.MaxPartitions {
		over := p.violation("", "max_partitions", "the budget is %d partitions, and %d are in use", p.MaxPartitions, used)
		report.Violations = append(report.Violations, *over)
	}
	if used := report.Usage.Bytes; p.MaxBytes > 0 && used > p.MaxBytes {
		over := p.violation("", "max_bytes", "the budget is %s, and %s are in use", config.FormatBytes(p.MaxBytes), config.FormatBytes(used))
		report.Violations = append(report.Violations, *over)
	}
	return report
}

// brokenRules returns the rules that an existing topic breaks on any node.
func (l *Ledger) brokenRules(t Topic) []Violation {
	p := l.set.deciding(t.Name)
	found := []*Violation{p.checkName(t.Name), p.checkReplicas(t.Name, t.Replicas)}
	for _, node := range l.nodes {
		found = append(found, p.brokenBounds(t.Name, l.brokers.values(node, t))...)
		for _, budget := range l.set.matching(t.Name) {
			if budget.MaxBytes > 0 && l.cost(node, budget, t).limit == unlimited {
				found = append(found, budget.violation(t.Name, "max_bytes", "the topic needs retention.bytes and a cleanup.policy with delete"))
			}
		}
	}

	var broken []Violation
	for _, v := range found {
		if v != nil && !slices.Contains(broken, *v) {
			broken = append(broken, *v)
		}
	}
	return broken
}
