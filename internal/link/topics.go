package link

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/metadata"
)

// requestItems bounds the topics or groups of one request.
const requestItems = 500

// ownTopics are those in which Kafka and its vendors keep the state of one cluster.
var ownTopics = metadata.Matcher(`__.*|_confluent.*|_redpanda.*`)

// newTopics returns the mirrors that a link has yet to create, and notes the topics that it skips.
func newTopics(ctx context.Context, from *source, link *metadata.Link, l *layout, o *outcome) (out []controller.NewTopic, err error) {
	theirs, err := from.mirrors(ctx)
	if err != nil {
		return nil, err
	}
	var names []string
	img, selects := from.s.Image(), link.Selects()
	for _, name := range slices.Sorted(maps.Keys(l.topics)) {
		_, promoted := slices.BinarySearch(link.Promoted, name)
		switch t, here := l.topics[name], img.Topics.At(name); {
		case !selects(name) || t.internal || here != nil && here.Mirror != nil && here.Mirror.Link == from.link:
		case ownTopics(name):
			o.note("%s is skipped: it belongs to the source cluster itself", name)
		case here != nil:
			o.note("%s is skipped: a topic of that name exists already in this cluster", name)
		case theirs[name].ReadOnly():
			o.note("%s is skipped: it is a mirror at the source", name)
		case promoted:
			o.note("%s is skipped: it was promoted and deleted here; chronik link adopt copies it again", name)
		case t.err != nil:
			o.problem(name, t.err)
		case t.id == uuid.Nil:
			o.problem(name, errors.New("the source gives it no id, as Kafka does with an inter.broker.protocol.version below 2.8"))
		default:
			names = append(names, name)
		}
	}
	configs, err := from.configs(ctx, names, o)
	for _, name := range names {
		if t := l.topics[name]; configs[name] != nil {
			out = append(out, controller.NewTopic{
				Name: name, Partitions: int32(len(t.partitions)), ReplicationFactor: -1, Configs: configs[name],
				Mirror: &metadata.Mirror{Link: from.link, Cluster: from.cluster, Topic: t.id, Stage: metadata.Copying, Version: 1, Round: 1},
			})
		}
	}
	return out, err
}

// configs returns the values in force of the topics' mirrored configs, as far as they are valid
// here. Topics that the source does not describe are missing.
func (c *source) configs(ctx context.Context, topics []string, o *outcome) (map[string]map[string]string, error) {
	out := map[string]map[string]string{}
	for names := range slices.Chunk(topics, requestItems) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, name := range names {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: metadata.MirroredConfigs})
		}
		resp, err := ask[*kmsg.DescribeConfigsResponse](ctx, c, "", req)
		if err != nil {
			return nil, err
		}
		for _, r := range resp.Resources {
			if o.problem("describing the configs of "+r.ResourceName+" at the source", kerr.ErrorForCode(r.ErrorCode)) {
				continue
			}
			out[r.ResourceName] = map[string]string{}
			for _, e := range r.Configs {
				if e.Value == nil || !slices.Contains(metadata.MirroredConfigs, e.Name) {
					continue
				}
				if err := config.Topics.Validate(e.Name, *e.Value); err != nil {
					o.note("%s lacks a config: %v", r.ResourceName, err)
					continue
				}
				out[r.ResourceName][e.Name] = *e.Value
			}
		}
	}
	return out, nil
}

// copyTopics lets ACLs, topics, partitions and configs follow the source.
func (d *driver) copyTopics(ctx context.Context, o *outcome) error {
	l, err := d.source.layout(ctx, nil)
	if err != nil {
		return err
	}
	missing, err := newTopics(ctx, d.source, d.link(), l, o)
	if err != nil || d.link().Version != d.version {
		return err
	}
	topics := topicsOf(d.Image(), d.name, metadata.Copying, metadata.Draining)
	if len(topics)+len(missing) > 0 { // After the move, clearing the source must not lock anybody out.
		if o.problem("copying ACLs, for which new topics wait", d.copyACLs(ctx, o)) {
			missing = nil // An earlier ACL could allow what the source denies.
		}
	}
	for batch := range slices.Chunk(missing, requestItems) {
		for _, r := range d.Controller.CreateTopics(ctx, batch, false) {
			o.problem("creating "+r.Name, r.Err)
		}
	}
	topics = slices.DeleteFunc(topics, func(t *metadata.Topic) bool { return l.topics[t.Name] == nil }) // Their leaders say so.
	return d.updateTopics(ctx, topics, o)
}

// updateTopics copies the configs and numbers of partitions of some mirrors.
func (d *driver) updateTopics(ctx context.Context, topics []*metadata.Topic, o *outcome) error {
	configs, err := d.source.configs(ctx, namesOf(topics), o)
	if err != nil {
		return err
	}
	l, err := d.source.layout(ctx, namesOf(topics)) // afterwards, since configs go by name
	if err != nil {
		return err
	}
	var changes []controller.ConfigChange
	for _, t := range topics {
		from, err := l.topic(t.Name, t.Mirror)
		if t = d.Image().TopicsByID.At(t.ID); err != nil || t == nil || !t.Mirror.Follows() {
			continue
		}
		if n := len(from.partitions); n > len(t.Partitions) {
			more := []controller.NewPartitions{{Name: t.Name, Count: int32(n), ForLink: true}}
			o.problem("adding partitions to "+t.Name, d.Controller.CreatePartitions(ctx, more, false)[0].Err)
		}
		change := controller.ConfigChange{Resource: controller.Resource{Type: controller.ResourceTopic, Name: t.Name}}
		for _, name := range metadata.MirroredConfigs {
			if value, ok := configs[t.Name][name]; ok && value != t.Configs[name] {
				change.Ops = append(change.Ops, config.Op{Name: name, Value: &value})
			}
		}
		if len(change.Ops) > 0 {
			changes = append(changes, change)
		}
	}
	for batch := range slices.Chunk(changes, requestItems) {
		for _, r := range d.Controller.AlterConfigs(ctx, batch, false) {
			o.problem("copying the configs of "+r.Resource.Name, r.Err)
		}
	}
	return nil
}
