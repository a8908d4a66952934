package policy

import (
	"iter"
	"maps"
	"slices"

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
func (s *Set) Reports(topics iter.Seq[Topic], brokers Brokers) []Report {
	if s.Len() == 0 {
		return nil
	}

	r := s.Review(topics, brokers)
	nodes := brokers.nodes()
	broken := map[string][]Violation{} // by prefix
	for _, name := range slices.Sorted(maps.Keys(r.governed())) {
		for _, v := range r.brokenRules(r.topics[name], nodes) {
			broken[v.Prefix] = append(broken[v.Prefix], v)
		}
	}

	var reports []Report
	for _, p := range s.All() {
		report := r.budgetReport(s.byPrefix[p.Prefix], nodes)
		report.Violations = append(report.Violations, broken[p.Prefix]...)
		reports = append(reports, report)
	}
	return reports
}

// budgetReport returns a policy's usage on the node where it is highest, and the budgets that it exceeds.
func (r *Review) budgetReport(p *compiled, nodes []int32) Report {
	report := Report{Policy: p.Policy}
	for _, node := range nodes {
		if usage := r.tally(node, p).usage(); usage.Bytes >= report.Usage.Bytes {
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

// brokenRules returns the rules that an existing topic breaks on any of nodes.
func (r *Review) brokenRules(t Topic, nodes []int32) []Violation {
	p := r.set.deciding(t.Name)
	found := []*Violation{p.checkName(t.Name), p.checkReplicas(t.Name, t.Replicas)}
	for _, node := range nodes {
		found = append(found, p.brokenBounds(t.Name, r.brokers.values(node, t))...)
		for _, budget := range r.set.matching(t.Name) {
			if budget.MaxBytes > 0 && r.cost(node, t).limit == unlimited {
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
