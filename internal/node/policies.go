package node

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/policy"
)

// topicPolicies implements broker.Policies.
type topicPolicies struct {
	*controller.Controller
	source metadata.Source
	static map[string]string

	mu      sync.Mutex
	tracker metadata.PolicyTracker
	index   uint64 // of the image from which reports was made
	reports []policy.Report
}

// Reports keeps the result for each image, because any client may ask for it.
func (p *topicPolicies) Reports() []policy.Report {
	p.mu.Lock()
	defer p.mu.Unlock()

	if img := p.source.Image(); img.Index != p.index {
		p.reports = p.tracker.Ledger(metadata.NewBuilder(img), p.static).Reports()
		p.index = img.Index
	}
	return p.reports
}

// policyNotes returns a note for each policy that existing topics break. It names no topic and no config, because
// seeing those needs other permissions.
func policyNotes(reports []policy.Report) []adminapi.Note {
	var notes []adminapi.Note
	for _, report := range reports {
		if len(report.Violations) == 0 {
			continue
		}
		notes = append(notes, adminapi.Note{
			Severity: adminapi.SeverityNote,
			Text:     fmt.Sprintf("the topic policy for %q is broken by %s", report.Prefix, violators(report.Violations)),
			Advice:   fmt.Sprintf("These topics keep working. chronik policy describe '%s' lists what to change.", report.Prefix),
		})
	}
	return notes
}

// violators says how many topics have violations, and whether a budget is exceeded.
func violators(violations []policy.Violation) string {
	topics := map[string]bool{}
	for _, v := range violations {
		topics[v.Topic] = true
	}

	var parts []string
	if topics[""] {
		parts = append(parts, "its topics' total usage")
		delete(topics, "")
	}
	if len(topics) > 0 {
		parts = append(parts, fmt.Sprintf("%d of its topics", len(topics)))
	}
	return strings.Join(parts, " and ")
}

// maxOwnedTopics bounds the series of chronik_policy_topic_info.
const maxOwnedTopics = 10_000

// registerPolicies registers the metrics of topic policies. Only the metadata leader has series, because they are the
// same on all nodes.
func (c *Core) registerPolicies(reg prometheus.Registerer) {
	budgets := &labelled{collect: func(emit func([]string, ...float64)) {
		if !c.controller.Leads() {
			return
		}
		for _, r := range c.policies.Reports() {
			emit([]string{r.Prefix, r.Owner}, float64(r.Usage.Partitions), float64(r.MaxPartitions),
				float64(r.Usage.Bytes), float64(r.MaxBytes), float64(len(r.Violations)))
		}
	}}
	budgets.add(prometheus.GaugeValue, "policy_partitions", "Partitions of the topics with the policy's prefix.", "prefix", "owner")
	budgets.add(prometheus.GaugeValue, "policy_max_partitions", "The policy's budget for partitions, or 0 if it has none.", "prefix", "owner")
	budgets.add(prometheus.GaugeValue, "policy_bytes", "The sum of retention.bytes over the partitions that count toward the byte budget.", "prefix", "owner")
	budgets.add(prometheus.GaugeValue, "policy_max_bytes", "The policy's budget for bytes, or 0 if it has none.", "prefix", "owner")
	budgets.add(prometheus.GaugeValue, "policy_violations", "Rules and budgets of the policy that existing topics break.", "prefix", "owner")

	owners := &labelled{collect: func(emit func([]string, ...float64)) {
		if c.controller.Leads() {
			emitOwners(c.metadata.Image(), emit)
		}
	}}
	owners.add(prometheus.GaugeValue, "policy_topic_info",
		"Always 1, for each of up to 10,000 topics whose policy has an owner or a description.", "topic", "prefix", "owner", "description")
	reg.MustRegister(budgets, owners)
}

func emitOwners(img *metadata.Image, emit func([]string, ...float64)) {
	if img.Policies.Len() == 0 {
		return
	}

	emitted := 0
	for _, topic := range slices.Sorted(img.Topics.Keys()) {
		p, _ := img.Policies.For(topic)
		if emitted < maxOwnedTopics && (p.Owner != "" || p.Description != "") {
			emit([]string{topic, p.Prefix, p.Owner, p.Description}, 1)
			emitted++
		}
	}
}
