package link

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// topicsAtOnce bounds the topics of one request.
const topicsAtOnce = 500

// isSystemTopic matches the topics in which Kafka and its vendors keep the state of one cluster.
var isSystemTopic = metadata.Matcher(`__.*|_confluent.*|_redpanda.*`)

// copyTopics makes ACLs, topics, partitions and configs follow the source.
func (d *driver) copyTopics(ctx context.Context, o *outcome) error {
	md, err := d.source.describe(ctx, nil)
	if err != nil {
		return err
	}
	missing, err := d.source.newTopics(ctx, d.link(), md, o)
	if err != nil {
		return err
	}
	if d.link().Version != d.version {
		return nil // The next step begins again with the new settings.
	}
	topics := topicsOf(d.Image(), d.name, metadata.Copying, metadata.Draining)
	// Once all topics are promoted the ACLs stay, so that clearing the source locks nobody out.
	if len(topics) > 0 || len(missing) > 0 {
		if err := d.copyACLs(ctx, o); err != nil {
			o.problem("copying ACLs, for which new topics wait", err)
			missing = nil // An earlier ACL could allow what the source denies.
		}
	}
	for chunk := range slices.Chunk(missing, topicsAtOnce) {
		for _, r := range d.Controller.CreateTopics(ctx, chunk, false) {
			o.problem("creating "+r.Name, r.Err)
		}
	}
	// The leaders of a mirror report it if its source is deleted.
	topics = slices.DeleteFunc(topics, func(t *metadata.Topic) bool { return md.topics[t.Name] == nil })
	return d.updateTopics(ctx, topics, o)
}

// newTopics returns the mirrors that a link has yet to create, and notes the topics that it skips.
func (c *source) newTopics(
	ctx context.Context, link *metadata.Link, md *sourceMetadata, o *outcome,
) ([]controller.NewTopic, error) {
	theirs, err := c.mirrors(ctx)
	if err != nil {
		return nil, err
	}
	names := selectTopics(selection{img: c.s.Image(), name: c.link, link: link, md: md, theirs: theirs}, o)
	configs, err := c.configs(ctx, names, o)
	if err != nil {
		return nil, err
	}
	var topics []controller.NewTopic
	for _, name := range names {
		if configs[name] == nil {
			continue
		}
		t := md.topics[name]
		topics = append(topics, controller.NewTopic{
			Name:              name,
			Partitions:        int32(len(t.partitions)),
			ReplicationFactor: -1,
			Configs:           configs[name],
			Mirror: &metadata.Mirror{
				Link: c.link, Cluster: c.cluster, Topic: t.id, Stage: metadata.Copying, Version: 1, Round: 1,
			},
		})
	}
	return topics, nil
}

// selection is the input of selectTopics.
type selection struct {
	img    *metadata.Image
	name   string // the link's
	link   *metadata.Link
	md     *sourceMetadata
	theirs map[string]*metadata.Mirror // the source's own mirrors
}

// selectTopics decides which of the source's topics get a new mirror. It returns their sorted names.
func selectTopics(s selection, o *outcome) []string {
	selects := s.link.Selects()
	var names []string
	for _, name := range slices.Sorted(maps.Keys(s.md.topics)) {
		t := s.md.topics[name]
		here := s.img.Topics.At(name)
		if !selects(name) || t.internal || belongsTo(here, s.name) {
			continue
		}
		_, promoted := slices.BinarySearch(s.link.Promoted, name)
		switch {
		case isSystemTopic(name):
			o.note("%s is skipped: it belongs to the source cluster itself", name)
		case here != nil:
			o.note("%s is skipped: a topic of that name exists already in this cluster", name)
		case s.theirs[name].ReadOnly():
			o.note("%s is skipped: it is a mirror at the source", name)
		case promoted:
			o.note("%s is skipped: it was promoted and deleted here; chronik link adopt copies it again", name)
		case t.err != nil:
			o.problem(name, t.err)
		case t.id == uuid.Nil:
			o.problem(name, errNoTopicID)
		default:
			names = append(names, name)
		}
	}
	return names
}

var errNoTopicID = errors.New("the source gives it no id, " +
	"as Kafka does with an inter.broker.protocol.version below 2.8")

// configs returns the mirrored configs of some topics, by topic. Topics that the source does not
// describe are missing.
func (c *source) configs(ctx context.Context, topics []string, o *outcome) (map[string]map[string]string, error) {
	out := map[string]map[string]string{}
	for names := range slices.Chunk(topics, topicsAtOnce) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range names {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic,
				ResourceName: name,
				ConfigNames:  metadata.MirroredConfigs,
			})
		}
		resp, err := ask[*kmsg.DescribeConfigsResponse](ctx, c, "", req)
		if err != nil {
			return nil, err
		}
		for _, r := range resp.Resources {
			if err := kerr.ErrorForCode(r.ErrorCode); err != nil {
				o.problem("describing the configs of "+r.ResourceName+" at the source", err)
				continue
			}
			out[r.ResourceName] = copyableConfigs(r, o)
		}
	}
	return out, nil
}

// copyableConfigs returns the values in force of a topic's mirrored configs, as far as they are valid here.
func copyableConfigs(r kmsg.DescribeConfigsResponseResource, o *outcome) map[string]string {
	values := map[string]string{}
	for _, e := range r.Configs {
		if e.Value == nil || !slices.Contains(metadata.MirroredConfigs, e.Name) {
			continue
		}
		if err := config.Topics.Validate(e.Name, *e.Value); err != nil {
			o.note("%s lacks a config: %v", r.ResourceName, err)
			continue
		}
		values[e.Name] = *e.Value
	}
	return values
}

// updateTopics copies the configs and the numbers of partitions of some mirrors.
func (d *driver) updateTopics(ctx context.Context, topics []*metadata.Topic, o *outcome) error {
	configs, err := d.source.configs(ctx, namesOf(topics), o)
	if err != nil {
		return err
	}
	// Configs name their topics without ids. So the ids are read afterwards, which shows that the names
	// still meant the mirrors' sources.
	md, err := d.source.describe(ctx, namesOf(topics))
	if err != nil {
		return err
	}
	var changes []controller.ConfigChange
	for _, before := range topics {
		from, err := md.topic(before.Name, before.Mirror)
		if err != nil {
			continue // The mirror's leaders report that.
		}
		t := d.Image().TopicsByID.At(before.ID)
		if t == nil || !t.Mirror.Follows() {
			continue
		}
		if n := len(from.partitions); n > len(t.Partitions) {
			more := []controller.NewPartitions{{Name: t.Name, Count: int32(n), ForLink: true}}
			o.problem("adding partitions to "+t.Name, d.Controller.CreatePartitions(ctx, more, false)[0].Err)
		}
		if change := configChange(t, configs[t.Name]); len(change.Ops) > 0 {
			changes = append(changes, change)
		}
	}
	for chunk := range slices.Chunk(changes, topicsAtOnce) {
		for _, r := range d.Controller.AlterConfigs(ctx, chunk, false) {
			o.problem("copying the configs of "+r.Resource.Name, r.Err)
		}
	}
	return nil
}

// configChange returns the change that gives a mirror the configs of its source. It removes none.
func configChange(t *metadata.Topic, atSource map[string]string) controller.ConfigChange {
	change := controller.ConfigChange{Resource: controller.Resource{Type: controller.ResourceTopic, Name: t.Name}}
	for _, name := range metadata.MirroredConfigs {
		if value, ok := atSource[name]; ok && value != t.Configs[name] {
			change.Ops = append(change.Ops, config.Op{Name: name, Value: &value})
		}
	}
	return change
}
