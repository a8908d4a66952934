package clusterfile

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/dataloss"
	"github.com/chronik-go/chronik/internal/cluster/policy"
)

func (d *differ) diffTopics() {
	unlisted := maps.Clone(d.state.topics)
	var missing []topic
	for _, t := range d.file.topics {
		delete(unlisted, t.name)
		switch have, exists := d.state.topics[t.name]; {
		case !exists:
			missing = append(missing, t)
		case have.own:
			d.fail(t.at, "%s is an internal topic: remove it from the file", t.name)
		case have.configs == nil:
			d.fail(t.at, "comparing the topic %s needs describe-configs on it", t.name)
		default:
			d.configureTopic(d.withPolicyDefaults(t, have.configs), have)
			d.growTopic(t, have)
			d.replicateTopic(t, have)
		}
	}
	d.createTopics(missing)
	d.foreseeCreations(missing)
	maps.DeleteFunc(unlisted, func(name string, t topicState) bool { return t.own || !d.Scope.covers(name) })
	if len(unlisted) > 0 && d.file.has(topicsSection) {
		d.note("topics that are not in the file stay as they are: %s", dataloss.Some(slices.Sorted(maps.Keys(unlisted))))
	}
}

func (d *differ) configureTopic(t topic, have topicState) {
	next := d.after(have.configs, t.configured)
	transition := d.planTransition(t.name, have.configs, next)
	if !maps.Equal(have.configs, next) {
		d.effects = append(d.effects, effect{transition.overridePhase, t.at, policy.Topic{Name: t.name, Configs: next}})
	}
	d.alter(transition.overridePhase, topicOwner, t.configured, have.configs, transition.overrideLosses)
}

func (d *differ) growTopic(t topic, have topicState) {
	if t.partitions == 0 || t.partitions == have.partitions {
		return
	}
	if t.partitions < have.partitions {
		d.fail(t.at, "the topic %s can't lose partitions: write partitions: %d, as it has", t.name, have.partitions)
		return
	}
	changes := []Change{{
		Action: modify, Kind: "topic", Name: t.name, Detail: fmt.Sprintf("partitions %d -> %d", have.partitions, t.partitions),
		Needs: MovesKeys, Why: "keys move to other partitions",
	}}
	d.effects = append(d.effects, effect{resizing, t.at, policy.Topic{Name: t.name, Partitions: t.partitions}})
	d.add(step{resizing, t.at, changes, making(change.GrowTopics{Topics: []string{t.name}, Partitions: t.partitions})})
}

func (d *differ) replicateTopic(t topic, have topicState) {
	if t.replicas == 0 || t.replicas == have.replicas {
		return
	}
	c := Change{Action: modify, Kind: "topic", Name: t.name, Detail: fmt.Sprintf("replicas %d -> %d", have.replicas, t.replicas)}
	if have.replicas == 0 {
		c.Detail = fmt.Sprint("replicas (various) -> ", t.replicas)
	}
	if t.replicas < have.replicas || have.replicas == 0 {
		c.Needs = LosesData
		c.Why = "copies of records may be deleted"
	}
	d.add(step{resizing, t.at, []Change{c}, func(ctx context.Context, c *Cluster, dry bool) error {
		plan, err := change.SetReplication{Topic: t.name, Factor: t.replicas}.Plan(ctx, c.Cluster)
		if err != nil {
			return err
		}
		if dry {
			return plan.Refused
		}

		c.Note("replicas move in the background: chronik reassign status shows the progress")
		_, err = plan.Execute(ctx)
		return err
	}})
}
