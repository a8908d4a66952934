package link

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

// configuredGroups returns the sorted ids of the selected groups that may have configs at the source, or have had any.
// If the link's user lacks the DescribeConfigs permission on the source cluster, every existing group is a candidate.
func (c *source) configuredGroups(ctx context.Context, link *metadata.Link) ([]string, error) {
	req := &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(kmsg.ConfigResourceTypeGroupConfig)}}
	resp, err := ask[*kmsg.ListConfigResourcesResponse](ctx, c, "", req)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	ids := slices.Collect(maps.Keys(link.GroupConfigs))
	for _, r := range resp.ConfigResources {
		ids = append(ids, r.Name)
	}
	if resp.ErrorCode != 0 {
		listed, _ := c.groups(ctx) // The offset sync reports the same error.
		ids = slices.AppendSeq(ids, maps.Keys(listed))
	}
	selects := metadata.Matcher(link.Groups)
	slices.Sort(ids)
	return slices.DeleteFunc(slices.Compact(ids), func(id string) bool { return !selects(id) }), nil
}

// groupConfigs returns the configs to copy by group, and notes the others. Groups that the source does
// not describe are missing.
func (c *source) groupConfigs(ctx context.Context, link *metadata.Link, o *outcome) (map[string]map[string]string, error) {
	if link.Groups == "" {
		return nil, nil
	}
	ids, err := c.configuredGroups(ctx, link)
	if err != nil {
		return nil, err
	}
	described, err := c.describeConfigs(ctx, kmsg.ConfigResourceTypeGroupConfig, ids, nil)
	if err != nil {
		return nil, err
	}
	selects := link.Selects()
	copiesTopic := func(name string) bool {
		t := c.s.Image().Topics.At(name)
		return belongsTo(t, c.link) || t == nil && selects(name)
	}
	out := map[string]map[string]string{}
	var denied []string
	for _, r := range described {
		switch r.ErrorCode {
		case 0:
			out[r.ResourceName] = copyableGroupConfigs(r, copiesTopic, o)
		case kerr.GroupAuthorizationFailed.Code:
			denied = append(denied, r.ResourceName)
		default:
			o.note("the configs of group %q are not copied: %v", r.ResourceName, kerr.ErrorForCode(r.ErrorCode))
		}
	}
	if denied != nil {
		o.note("the configs of the groups %q are not copied: allow DescribeConfigs on them at the source", shorten(denied))
	}
	return out, nil
}

// copyableGroupConfigs returns the configs that are set on a group, as far as they are valid here. The source's users
// must not be able to make one of this cluster's own topics a DLQ, or to hold back its retention.
func copyableGroupConfigs(r kmsg.DescribeConfigsResponseResource, copiesTopic func(string) bool, o *outcome) map[string]string {
	values := map[string]string{}
	for _, e := range r.Configs {
		if e.Value == nil || e.Source != kmsg.ConfigSourceGroupConfig {
			continue
		}
		if err := config.Groups.Validate(e.Name, *e.Value); err != nil {
			o.note("group %q lacks a config: %v", r.ResourceName, err)
			continue
		}
		values[e.Name] = *e.Value
	}
	if kept, ok := values[config.ShareKeep]; ok {
		values[config.ShareKeep] = config.KeptOnly(kept, copiesTopic)
	}
	deadLetterTopic := strings.TrimSpace(values[config.DeadLetterTopic])
	if deadLetterTopic != "" && copiesTopic(deadLetterTopic) {
		return values
	}
	if deadLetterTopic != "" {
		o.note("group %q lacks its dead-letter queue configs, because the link does not copy %s", r.ResourceName, deadLetterTopic)
	}
	delete(values, config.DeadLetterTopic)
	delete(values, config.DeadLetterCopy)
	return values
}

// groupConfigOps returns operations for the group configs that have changed at the source since they were last copied.
// A value that was set in this cluster therefore stays until the source changes that config.
func groupConfigOps(copied, atSource, here map[string]string) []config.Op {
	var ops []config.Op
	for _, name := range slices.Sorted(maps.Keys(atSource)) {
		if old, had := copied[name]; !had || old != atSource[name] {
			ops = append(ops, config.Op{Name: name, Value: new(atSource[name])})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(copied)) {
		if _, stays := atSource[name]; !stays && here[name] == copied[name] {
			ops = append(ops, config.Op{Kind: config.OpDelete, Name: name})
		}
	}
	return ops
}

// copyGroupConfigs makes the groups' configs follow the source's.
func (d *driver) copyGroupConfigs(ctx context.Context, o *outcome) error {
	atSource, err := d.source.groupConfigs(ctx, d.link(), o)
	if err != nil {
		return err
	}
	next := *d.link()
	var changes []controller.ConfigChange
	for _, id := range slices.Sorted(maps.Keys(atSource)) {
		if !maps.Equal(next.GroupConfigs[id], atSource[id]) {
			changes = append(changes, controller.ConfigChange{
				Resource: controller.Resource{Type: controller.ResourceGroup, Name: id},
				Ops:      groupConfigOps(next.GroupConfigs[id], atSource[id], d.Image().GroupConfigs.At(id)),
				ForLink:  true,
			})
		}
	}
	copied := map[string]map[string]string{}
	maps.Copy(copied, next.GroupConfigs)
	for chunk := range slices.Chunk(changes, topicsAtOnce) {
		for _, r := range d.Controller.AlterConfigs(ctx, chunk, false) {
			o.problem("copying the configs of "+r.Resource.String(), r.Err)
			if r.Err == nil {
				copied[r.Resource.Name] = atSource[r.Resource.Name]
			}
		}
	}
	maps.DeleteFunc(copied, func(_ string, values map[string]string) bool { return len(values) == 0 })
	if maps.EqualFunc(copied, next.GroupConfigs, maps.Equal) {
		return nil
	}
	next.Version++
	next.GroupConfigs = copied
	return controller.ChangeLink(ctx, d.Controller, controller.LinkChange{Name: d.name, Link: &next})
}
