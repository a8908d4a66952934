package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// Policies changes and reports on topic policies (adminapi.PoliciesTag).
type Policies interface {
	SetPolicy(ctx context.Context, p policy.Policy, validateOnly bool) error
	DeletePolicy(ctx context.Context, prefix string, validateOnly bool) error
	// Reports says how the topics of the current image stand to each policy. The caller must not change the result.
	Reports() []policy.Report
}

// describePolicies answers the query in the tags of a request, if there is one.
func (b *Broker) describePolicies(rc *request.Context, from, to *kmsg.Tags) {
	q, err := adminapi.Get[adminapi.PolicyQuery](from, adminapi.PoliciesTag)
	if err != nil || b.cfg.Policies == nil {
		return
	}

	img := b.env.Cluster.Image()
	var all []policy.Report
	if q.Stored {
		for _, p := range img.Policies.All() {
			all = append(all, policy.Report{Policy: p})
		}
	} else {
		all = b.cfg.Policies.Reports()
	}

	hidden := func(v policy.Violation) bool {
		otherTopic := q.Topic != "" && v.Topic != q.Topic
		return v.Topic != "" && (otherTopic || !b.guard.Sees(rc.Subject, auth.DescribeConfigs, auth.Topic, v.Topic))
	}
	sees := b.policyVisibility(rc, img, q.Topic)
	shown := []policy.Report{}
	for _, report := range all {
		if sees(report.Policy) {
			report.Violations = slices.DeleteFunc(slices.Clone(report.Violations), hidden)
			shown = append(shown, report)
		}
	}
	adminapi.Put(to, adminapi.PoliciesTag, shown)
}

// policyVisibility returns a predicate for the policies that a client gets to see. That needs Describe on the cluster, on
// the prefix, or on a topic with the prefix. If topic is set, only its policies are shown.
func (b *Broker) policyVisibility(rc *request.Context, img *metadata.Image, topic string) func(policy.Policy) bool {
	seesAll := b.guard.Sees(rc.Subject, auth.Describe, auth.Cluster, auth.ClusterName)
	seesTopic := func(name string) bool { return seesAll || b.guard.Sees(rc.Subject, auth.Describe, auth.Topic, name) }
	if topic != "" {
		return func(p policy.Policy) bool { return p.Matches(topic) && seesTopic(topic) }
	}
	if seesAll || img.Policies.Len() == 0 {
		return func(policy.Policy) bool { return true }
	}

	var names []string
	for name := range img.Topics.Keys() {
		if seesTopic(name) {
			names = append(names, name)
		}
	}
	for _, p := range img.Policies.All() {
		if seesTopic(p.Prefix) {
			names = append(names, p.Prefix)
		}
	}
	return func(p policy.Policy) bool { return slices.ContainsFunc(names, p.Matches) }
}

// executePolicyCommand executes the command in the tags of a request, if there is one. It needs ALTER on the cluster.
func (b *Broker) executePolicyCommand(ctx context.Context, rc *request.Context, from, to *kmsg.Tags, validateOnly bool) {
	if !adminapi.Has(from, adminapi.PoliciesTag) || b.cfg.Policies == nil {
		return
	}

	var result adminapi.PolicyResult
	if err := b.changePolicy(ctx, rc, from, validateOnly); err != nil {
		result = adminapi.PolicyResult{Code: request.CodeOf(err), Error: *request.MessageOf(err)}
	} else {
		result.Warnings = b.policyWarnings(from)
	}
	adminapi.Put(to, adminapi.PoliciesTag, result)
}

// policyWarnings returns the warnings for the accepted command in the tags of a request.
func (b *Broker) policyWarnings(from *kmsg.Tags) []string {
	cmd, err := adminapi.Get[adminapi.PolicyCommand](from, adminapi.PoliciesTag)
	if err != nil || cmd.Delete {
		return nil
	}

	img := b.env.Cluster.Image()
	return img.Policies.With(cmd.Policy).Warnings(cmd.Policy.Prefix, b.nodeConfigs.configLayers(img), len(img.Nodes))
}

func (b *Broker) changePolicy(ctx context.Context, rc *request.Context, from *kmsg.Tags, validateOnly bool) error {
	if err := b.authorizer.mayCluster(rc, auth.Alter); err != nil {
		return err
	}

	cmd, err := adminapi.Get[adminapi.PolicyCommand](from, adminapi.PoliciesTag)
	if err == nil {
		err = cmd.Policy.Check()
	}
	if err != nil {
		return request.Coded(kerr.InvalidRequest, err.Error())
	}

	log := b.changesOf(rc, "prefix", cmd.Policy.Prefix)
	defer log.end()
	if !validateOnly {
		log.announce()
	}

	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.env.RequestTimeout)
	defer cancel()
	before := b.env.Cluster.Image().Policies
	if cmd.Delete {
		err = b.cfg.Policies.DeletePolicy(ctx, cmd.Policy.Prefix, validateOnly)
	} else {
		err = b.cfg.Policies.SetPolicy(ctx, cmd.Policy, validateOnly)
	}
	if validateOnly {
		return err
	}

	log.policyChange(before, cmd, err)
	if err != nil {
		return err
	}

	// Each node checks truncations against its own image.
	b.propagation.awaitPermissions(ctx, b.env.Cluster.Image().Index)
	return nil
}

// policyChange writes the audit entry for a command whose result is err.
func (l *changeLog) policyChange(before *policy.Set, cmd adminapi.PolicyCommand, err error) {
	fields := []any{"prefix", cmd.Policy.Prefix}
	if old, existed := before.Get(cmd.Policy.Prefix); existed {
		fields = append(fields, "old", old.String())
	}

	if cmd.Delete {
		l.result(err, audit.PolicyDeleted, fields...)
	} else {
		l.result(err, audit.PolicySet, append(fields, "new", cmd.Policy.String())...)
	}
}
