package controller

import (
	"cmp"
	"context"
	"encoding/json"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/config"
)

// The leader checks topic policies while it decides a request, where requests are serialized. Applying a command checks
// none, so the replicas need not agree on the broker defaults from their flags.

// maxPolicies bounds the policies of a cluster.
const maxPolicies = 1000

// policyChange sets or deletes the policy of a prefix.
type policyChange struct {
	Policy policy.Policy
	// Delete removes the policy of Policy.Prefix.
	Delete bool
}

// SetPolicy creates the policy of a prefix, or replaces it. It returns once this node's image has the change, and may
// be called on any node.
func (c *Controller) SetPolicy(ctx context.Context, p policy.Policy, validateOnly bool) error {
	return c.changePolicy(ctx, policyChange{Policy: p}, validateOnly)
}

// DeletePolicy removes the policy of a prefix, and is otherwise like SetPolicy. The error matches ErrInvalidRequest if
// there is no such policy.
func (c *Controller) DeletePolicy(ctx context.Context, prefix string, validateOnly bool) error {
	return c.changePolicy(ctx, policyChange{Policy: policy.Policy{Prefix: prefix}, Delete: true}, validateOnly)
}

func (c *Controller) changePolicy(ctx context.Context, change policyChange, validateOnly bool) error {
	what := &controllerpb.Ask_ChangePolicy{ChangePolicy: encodeJSON(&change)}
	ans, err := c.ask(ctx, &controllerpb.Ask{ValidateOnly: validateOnly, What: what}, 1)
	if err != nil {
		return err
	}

	_, err = c.machine.Await(ctx, ans.Index)
	return cmp.Or(fromProto(ans.Items[0].Error), err)
}

func (r *round) changePolicy(d *decision, text []byte, marks itemMarks) *controllerpb.Command {
	var cmd *controllerpb.Command
	r.decideItems(d, marks, func(_ int, alreadyDone bool) (*controllerpb.Item, int, *Error) {
		if alreadyDone {
			return nil, 0, nil
		}
		if err := r.checkPolicyChange(text); err != nil {
			return nil, 0, err
		}

		cmd = &controllerpb.Command{Op: &controllerpb.Command_ChangePolicy{ChangePolicy: text}}
		return nil, len(text), nil
	})
	return cmd
}

func (r *round) checkPolicyChange(text []byte) *Error {
	var change policyChange
	if err := json.Unmarshal(text, &change); err != nil {
		return reject(ErrInvalidRequest, "%v", err)
	}
	if err := change.Policy.Check(); err != nil {
		return reject(ErrInvalidRequest, "%v", err)
	}

	_, exists := r.builder.Policies().Get(change.Policy.Prefix)
	switch {
	case exists:
		return nil // A full image must not keep an operator from relaxing a policy.
	case change.Delete:
		return reject(ErrInvalidRequest, "there is no policy for the prefix %q", change.Policy.Prefix)
	case r.builder.Policies().Len() >= maxPolicies:
		return reject(ErrPolicy, "a cluster takes at most %d topic policies", maxPolicies)
	}
	return r.checkImageSize()
}

func applyChangePolicy(b *metadata.Builder, text []byte) (corruption error) {
	var change policyChange
	if err := json.Unmarshal(text, &change); err != nil {
		return err
	}

	if change.Delete {
		b.PutPolicies(b.Policies().Without(change.Policy.Prefix))
	} else {
		b.PutPolicies(b.Policies().With(change.Policy))
	}
	return nil
}

// policiesJSON encodes the policies for an image. It returns no bytes if there are none.
func policiesJSON(policies *policy.Set) []byte {
	if policies.Len() == 0 {
		return nil
	}
	return encodeJSON(new(policies.All()))
}

func policiesFromProto(img *metadata.Image, in *controllerpb.Image) error {
	var all []policy.Policy
	if err := decodeJSON(in.Policies, &all); err != nil {
		return err
	}

	img.Policies = policy.NewSet(all...)
	return nil
}

// rejectViolation returns the rejection for a violation, or nil for none.
func rejectViolation(v *policy.Violation) *Error {
	if v == nil {
		return nil
	}
	return reject(ErrPolicy, "%v", v)
}

// policies returns the review of the request that is being decided.
func (r *round) policies() *policy.Review {
	if r.review == nil {
		r.review = r.controller.policies.Ledger(r.builder, r.cfg.StaticConfigs).Review()
	}
	return r.review
}

// isCopy reports whether a restore or a cluster link asks for the topic. No policy may block those, or change the copy.
func isCopy(t *controllerpb.AskCreateTopics_Topic) bool { return t.Origin != nil || len(t.Mirror) > 0 }

// withPolicyDefaults returns the request for a topic with the defaults of its policy filled in.
func (r *round) withPolicyDefaults(asked *controllerpb.AskCreateTopics_Topic) *controllerpb.AskCreateTopics_Topic {
	policies := r.builder.Policies()
	if _, governed := policies.For(asked.Name); !governed || isCopy(asked) {
		return asked
	}

	t := proto.CloneOf(asked)
	t.Configs = configsProto(policies.WithDefaults(t.Name, configsFromProto(t.Configs)))
	if t.ReplicationFactor == useDefault && len(t.Assignments) == 0 {
		_, factor := r.cfg.Defaults()
		t.ReplicationFactor = int32(policies.DefaultReplicationFactor(t.Name, int(factor)))
	}
	return t
}

// reviewNewTopic returns nil if the policies allow a topic with this many partitions and replicas.
func (r *round) reviewNewTopic(t *controllerpb.AskCreateTopics_Topic, partitions, replicas int) *Error {
	if isCopy(t) {
		return nil
	}

	topic := policy.Topic{Name: t.Name, Partitions: partitions, Replicas: replicas, Configs: configsFromProto(t.Configs)}
	return rejectViolation(r.policies().Check(topic))
}

// withPartitionCount returns a topic as it would be with more partitions, which get the replication factor of the
// first.
func withPartitionCount(t *metadata.Topic, partitions int32) policy.Topic {
	return policy.Topic{Name: t.Name, Partitions: int(partitions), Replicas: len(t.Partitions[0].Target()), Configs: t.Configs}
}

// reviewConfigs returns nil if the policies allow a change of configs, and then counts it as made. u is its result.
func (r *round) reviewConfigs(ch *controllerpb.AskAlterConfigs_Change, u *controllerpb.ConfigUpdate) *Error {
	if r.builder.Policies().Len() == 0 || ch.ForLink {
		return nil
	}

	switch ResourceType(ch.Type) {
	case ResourceTopic:
		t := r.builder.Topic(ch.Resource).ForPolicy()
		t.Configs = updatedConfigs(t.Configs, u)
		if violation := r.policies().Check(t); violation != nil {
			return rejectViolation(violation)
		}
		r.policies().Accept(t)
	case ResourceBroker:
		configs := updatedConfigs(r.builder.BrokerConfigs(u.Node), u)
		if violation := r.policies().CheckBroker(u.Node, configs); violation != nil {
			return rejectViolation(violation)
		}
		r.policies().AcceptBroker(u.Node, configs)
	case ResourceGroup:
		have := r.builder.GroupConfigs(u.Group)
		return r.reviewKeptJobs(have[config.ShareKeep], updatedConfigs(have, u)[config.ShareKeep])
	}
	return nil
}

// reviewKeptJobs returns nil if the policies allow a group's share.keep.unfinished to change between two values.
func (r *round) reviewKeptJobs(before, after string) *Error {
	return rejectViolation(cmp.Or(r.builder.Policies().CheckKeptJobs(before, after), r.policies().CheckReleasedJobs(before, after)))
}

// CheckDeletion returns nil if a topic may be deleted. No policy protects a mirror topic: it is only a copy, and
// deleting it is how a link is repaired.
func CheckDeletion(t *metadata.Topic, policies *policy.Set) *Error {
	switch {
	case t.OfRegistry():
		return rejectForRegistry("be deleted")
	case t.Mirror.ReadOnly():
		return nil
	}
	return rejectViolation(policies.CheckDeletion(t.Name))
}
