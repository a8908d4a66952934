package link

import (
	"context"
	"maps"
	"slices"
	"uuid"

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
	// Once all topics are promoted, ACLs are no longer synced, so that deleting them at the source locks nobody out
	// here.
	if len(topics) > 0 || len(missing) > 0 {
		if err := d.copyACLs(ctx, missing, o); err != nil {
			o.problem("copying ACLs, for which new topics wait", err)
			missing = nil // An earlier ACL could allow what the source denies.
		}
		o.problem("copying groups' configs", d.copyGroupConfigs(ctx, o))
		o.problem("copying the schema id floor", d.copySchemaFloor(ctx))
	}
	o.problem("comparing topic policies", d.comparePolicies(ctx, topics, o))
	o.problem("comparing revoked certificates", d.compareRevocations(ctx, o))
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
	described, err := c.topicConfigs(ctx, names, nil, o)
	if err != nil {
		return nil, err
	}
	withValidation, err := c.copiesValidation(ctx, link, md)
	if err != nil {
		return nil, err
	}
	configs := firstConfigs(described, c.s.HasBucket, withValidation, o)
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
	name   string // the link's name
	link   *metadata.Link
	md     *sourceMetadata
	theirs map[string]*metadata.Mirror // the source's own mirrors
}

// taken returns the selected topics whose names this cluster uses for other topics.
func (s selection) taken() (names []string) {
	selects := s.link.Selects()
	for name, t := range s.md.topics {
		here := s.img.Topics.At(name)
		copyable := !t.internal && !isSystemTopic(name) && !s.theirs[name].ReadOnly()
		if here != nil && !belongsTo(here, s.name) && copyable && selects(name) {
			names = append(names, name)
		}
	}
	return names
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
		case here.OfRegistry() && s.theirs[name] == nil:
			o.problem(name, errOwnSchemas)
		case here != nil && s.theirs[name] != nil && s.theirs[name].Topic == here.ID && !s.theirs[name].ReadOnly():
			o.note("%s is skipped: a topic of that name exists already in this cluster; chronik link adopt makes it a mirror", name)
		case here != nil:
			o.note("%s is skipped: a topic of that name exists already in this cluster", name)
		case s.theirs[name].ReadOnly():
			o.note("%s is skipped: it is a mirror at the source", name)
		case promoted:
			o.note("%s is skipped: it was promoted and deleted here; chronik link adopt copies it again", name)
		case t.err != nil:
			o.problem(name, t.err)
		default:
			names = append(names, name)
		}
	}
	return names
}

// updateTopics copies the configs and the numbers of partitions of some mirrors.
func (d *driver) updateTopics(ctx context.Context, topics []*metadata.Topic, o *outcome) error {
	wanted := slices.Concat([]string{timestampDifference}, followedConfigs, validationConfigs)
	described, err := d.source.topicConfigs(ctx, namesOf(topics), wanted, o)
	if err != nil {
		return err
	}
	configs := map[string]map[string]string{}
	for _, r := range described {
		configs[r.ResourceName] = mirroredConfigs(r, o)
		maps.Copy(configs[r.ResourceName], validationConfigsOf(r, o))
	}
	// Configs name their topics without ids. So the ids are read afterwards, which shows that the names
	// still meant the mirrors' sources.
	md, err := d.source.describe(ctx, namesOf(topics))
	if err != nil {
		return err
	}
	var changes []controller.ConfigChange
	var unvalidated []string
	for _, before := range d.withoutAmbiguous(ctx, topics) {
		from, err := md.topic(before.Name, before.Mirror)
		if err != nil {
			continue // The mirror's leaders report the error.
		}
		t := d.Image().TopicsByID.At(before.ID)
		if t == nil || !t.Mirror.Follows() {
			continue
		}
		if n := len(from.partitions); n > len(t.Partitions) {
			more := []controller.NewPartitions{{Name: t.Name, Count: int32(n), ForLink: true}}
			o.problem("adding partitions to "+t.Name, d.Controller.CreatePartitions(ctx, more, false)[0].Err)
		}
		atSource, known := configs[t.Name]
		change := configChange(t, atSource)
		if known && followsValidation(d.Image(), d.name) {
			change.Ops = append(change.Ops, validationOps(t.Configs, atSource)...)
		} else if validatesSchema(atSource) && !validatesSchema(t.Configs) {
			unvalidated = append(unvalidated, t.Name)
		}
		if len(change.Ops) > 0 {
			changes = append(changes, change)
		}
	}
	if unvalidated != nil {
		o.note("%v have schema validation enabled at the source, but not here: that is copied once the link has a "+
			"mirror of %s with %s=true", shorten(unvalidated), metadata.SchemasTopic, config.RegistryMark)
	}
	for chunk := range slices.Chunk(changes, topicsAtOnce) {
		for _, r := range d.Controller.AlterConfigs(ctx, chunk, false) {
			o.problem("copying the configs of "+r.Resource.Name, r.Err)
		}
	}
	return nil
}

// withoutAmbiguous filters out the mirrors whose source topic may have been deleted and recreated. For a source without
// a topic id, that is ruled out only while all its partitions are being copied.
func (d *driver) withoutAmbiguous(ctx context.Context, topics []*metadata.Topic) []*metadata.Topic {
	lacksID := func(t *metadata.Topic) bool {
		return t.Mirror.Topic == uuid.Nil() && t.Mirror.Stage == metadata.Copying
	}
	if !slices.ContainsFunc(topics, lacksID) {
		return topics
	}
	here := d.survey(ctx, "", topics).Reports
	return slices.DeleteFunc(slices.Clone(topics), func(t *metadata.Topic) bool {
		st := mirrorStatus(t, here, false)
		return lacksID(t) && (st.Failure != "" || st.Waits != "")
	})
}
