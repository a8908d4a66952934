package link

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// create checks that every node reaches the source, and lists what would be copied. A link that
// exists gets the new settings.
func (c *command) create(ctx context.Context) error {
	if err := c.checkSettings(); err != nil {
		return err
	}
	md, err := c.source.describe(ctx, nil)
	if err != nil {
		return fmt.Errorf("node %d: %w", c.s.Node, err)
	}
	next := c.change.Link
	next.LinkSettings = c.Settings
	next.Cluster = c.source.cluster
	if err := c.checkAccess(ctx); err != nil {
		return err
	}
	if err := c.listNewMirrors(ctx, md); err != nil {
		return err
	}
	// The probes check this too, but addSizes may have used up their time, and the error must name the broker.
	if err := c.source.checkAdvertised(ctx, md); err != nil {
		return fmt.Errorf("node %d: %w", c.s.Node, err)
	}
	if _, err := c.source.groupConfigs(ctx, next, &c.outcome); err != nil {
		return err
	}
	c.note("users, quotas and the configs of brokers are not copied: create those that your clients need in this cluster")
	return c.probeNodes(ctx)
}

// checkAccess refuses a link whose mirrors would be open to users whom the source denies.
func (c *command) checkAccess(ctx context.Context) error {
	link := c.change.Link
	if !readsACLs(link) {
		return nil
	}
	acls, err := c.source.acls(ctx, link, &c.outcome)
	if errors.Is(err, errNoAuthorizer) && !link.ACLs {
		return nil
	}
	if err != nil {
		return err
	}

	switch here := c.s.Policy(); {
	case link.WiderAccess:
	case here == nil || here.Trial:
		return errors.New("the source has ACLs and this cluster enforces none, so every client could read the mirrors\n" +
			"Run chronik acl mode enforce first, or add --allow-wider-access")
	case here.AllowUncovered && !link.ACLs:
		return errors.New("the source has ACLs and this cluster opens topics without any, so every user could read the mirrors\n" +
			"Add --acls to copy the source's, or add --allow-wider-access")
	}

	denials, grants := unmatchedACLs(acls, c.s.Image().GroupsEnabled())
	c.notes = slices.Concat(c.notes, denials, grants)
	if !link.ACLs {
		c.note("only the source's denials on topics are copied: allow your clients here, or add --acls")
	}
	return nil
}

// createsLink reports whether the link does not exist yet.
func (c *command) createsLink() bool { return c.change.Link.Version == 1 }

// checkSettings checks the new settings, and notes those that they replace.
func (c *command) checkSettings() error {
	if err := c.Settings.Check(); err != nil {
		return err
	}
	if c.createsLink() && len(c.img.Links) >= maxLinks {
		return fmt.Errorf("a cluster has at most %d links", maxLinks)
	}
	if old := c.change.Link.LinkSettings; !c.createsLink() && old != c.Settings {
		c.note("link %s exists: these settings replace --topics %q --exclude %q --groups %q --acls=%t --rate %d "+
			"--allow-wider-access=%t, and its mirrors stay",
			c.Name, old.Topics, old.Exclude, old.Groups, old.ACLs, old.Rate, old.WiderAccess)
	}
	return nil
}

// listNewMirrors puts the new mirrors into the result, with their sizes. The notes on the settings are
// added even if the topics can't be listed.
func (c *command) listNewMirrors(ctx context.Context, md *sourceMetadata) error {
	topics, err := c.source.newTopics(ctx, c.change.Link, md, &c.outcome)
	c.addSizes(ctx, topics, md)
	if len(topics) == 0 && len(c.notes) == 0 && c.createsLink() {
		c.note("the source shows this user no topic that matches %q: write '.*' for all names, or 'a|b' for two", c.Settings.Topics)
	}
	if slices.ContainsFunc(topics, func(t controller.NewTopic) bool { return t.Mirror.Topic == uuid.Nil() }) {
		c.note("the source gives its topics no ids: if you delete one there and create it again, delete its mirror too")
	}
	if md.topics[metadata.SchemasTopic] != nil && !c.Settings.Selects()(metadata.SchemasTopic) {
		c.note("the source's schemas are not copied: add %s to --topics if this cluster's registry is to serve them", metadata.SchemasTopic)
	}
	return err
}

// addSizes puts topics into the result, with the number of offsets that they have at the source.
func (c *command) addSizes(ctx context.Context, topics []controller.NewTopic, md *sourceMetadata) {
	var all []leader
	for _, t := range topics {
		all = append(all, md.topics[t.Name].partitions...)
	}
	var ends offsets
	starts, err := c.source.offsets(ctx, logStart, all...)
	if err == nil {
		ends, err = c.source.offsets(ctx, highWatermark, all...)
	}
	c.problem("the sizes are not known", err)
	for _, t := range topics {
		listed := adminapi.LinkedTopic{Name: t.Name, Partitions: int(t.Partitions)}
		for _, p := range md.topics[t.Name].partitions {
			listed.Offsets += max(ends[p.TopicPartition]-starts[p.TopicPartition], 0)
		}
		c.addResult(listed)
	}
}

// probeNodes checks that all reachable nodes connect to the same source.
func (c *command) probeNodes(ctx context.Context) error {
	responses, err := c.s.callAll(ctx, Request{Link: c.Name, Probe: true})
	if err != nil {
		return err
	}
	if slices.ContainsFunc(responses, func(resp Response) bool { return resp.Cluster != c.change.Link.Cluster }) {
		return fmt.Errorf("the nodes' files %s.properties lead to different clusters", c.Name)
	}
	return nil
}
