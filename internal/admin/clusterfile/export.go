package clusterfile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/printable"
	"github.com/chronik-go/chronik/internal/config"
)

// Export writes the cluster as a file, in YAML or in JSON. Its users have no passwords. If it can't read some part, it
// writes the rest, and returns an error.
func (c *Cluster) Export(ctx context.Context, w io.Writer, asJSON bool) error {
	all := &File{sections: map[string]location{}}
	for _, section := range sections {
		all.sections[section] = ""
	}
	s, err := c.Read(ctx, all)
	if err != nil {
		return err
	}

	if s.cluster[config.AuthorizerGroups] == "true" { // The nodes set it, and a cluster without their flags would reject it.
		delete(s.cluster, config.AuthorizerGroups)
	}
	delete(s.cluster, config.AuthorizerGroupsClaim) // It follows the nodes' flags.
	delete(s.cluster, config.AuthorizerPreviousClaims)
	return errors.Join(s.write(w, asJSON), s.leftOut())
}

// leftOut returns an error for each part of the cluster that an export lacks.
func (s *State) leftOut() error {
	var errs []error
	if s.hidden > 0 {
		errs = append(errs, fmt.Errorf("the export lacks %d of the topics, because you may not describe them or their configs\n"+
			"Export as a user with describe-configs on all topics", s.hidden))
	}
	if s.hiddenGroups > 0 {
		errs = append(errs, fmt.Errorf("the export lacks %d of the groups, because you may not describe their configs\n"+
			"Export as a user with describe-configs on all groups", s.hiddenGroups))
	}
	if s.dormantACLs {
		errs = append(errs, errors.New("the export lacks the ACLs, because the cluster does not list them while they are off\n"+
			"chronik acl mode trial lists them, and denies nothing"))
	}
	return errors.Join(errs...)
}

func (s *State) write(w io.Writer, asJSON bool) error {
	top := s.document()
	if !asJSON {
		encoder := yaml.NewEncoder(w)
		encoder.SetIndent(2)
		return errors.Join(encoder.Encode(top), encoder.Close())
	}
	var plain any
	if err := top.Decode(&plain); err != nil {
		return err
	}
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)
	return encoder.Encode(plain)
}

// put adds a key to a mapping, and returns its value.
func put(mapping *yaml.Node, key string, value *yaml.Node) *yaml.Node {
	mapping.Content = append(mapping.Content, textNode(key), value)
	return value
}

// item adds a mapping to a list, and returns it.
func item(list *yaml.Node) *yaml.Node {
	n := mappingNode()
	list.Content = append(list.Content, n)
	return n
}

func mappingNode() *yaml.Node { return &yaml.Node{Kind: yaml.MappingNode} }

func listNode() *yaml.Node { return &yaml.Node{Kind: yaml.SequenceNode} }

// textNode returns a string node. It is quoted if a YAML parser could read it as another type, as Helm does with off.
func textNode(text string) *yaml.Node {
	var n yaml.Node
	_ = n.Encode(text) // Every string can be encoded.
	if n.Tag == "!!str" && strings.ContainsFunc(text, printable.Invisible) {
		n.Style = yaml.DoubleQuotedStyle // The output escapes these characters, and only this style has escapes.
	}
	return &n
}

// unquoted matches the values that survive tools which read all numbers as floats.
var unquoted = regexp.MustCompile(`^(true|false|0|-?[1-9]\d{0,14})$`)

func valueNode(value any) *yaml.Node {
	text := fmt.Sprint(value)
	if unquoted.MatchString(text) {
		return &yaml.Node{Kind: yaml.ScalarNode, Value: text}
	}
	return textNode(text)
}

func (s *State) document() *yaml.Node {
	top := mappingNode()
	clusterOwner.putConfigs(put(top, clusterSection, mappingNode()), s.cluster)
	if s.policies.Len() > 0 {
		s.listPolicies(put(top, policiesSection, listNode()))
	}
	s.listTopics(put(top, topicsSection, listNode()))
	groups := put(top, groupsSection, listNode())
	for _, name := range slices.Sorted(maps.Keys(s.groups)) {
		n := item(groups)
		put(n, "name", textNode(name))
		groupOwner.putConfigs(n, s.groups[name])
	}
	users := put(top, usersSection, listNode())
	for _, name := range slices.Sorted(maps.Keys(s.users)) {
		put(item(users), "name", textNode(printable.Name(name)))
	}
	if !s.aclsOff {
		s.listACLs(put(top, aclsSection, listNode()))
	}
	s.listQuotas(put(top, quotasSection, listNode()))
	return top
}

func (o owner) putConfigs(n *yaml.Node, values map[string]string) {
	configs := mappingNode()
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !managedElsewhere(name) {
			put(configs, name, valueNode(o.typed(name, values[name])))
		}
	}
	if len(configs.Content) > 0 {
		put(n, "configs", configs)
	}
}

func (s *State) listTopics(list *yaml.Node) {
	for _, name := range slices.Sorted(maps.Keys(s.topics)) {
		t := s.topics[name]
		if t.own || t.configs == nil {
			continue
		}
		n := item(list)
		put(n, "name", textNode(name))
		put(n, "partitions", valueNode(t.partitions))
		if t.replicas > 0 {
			put(n, "replicas", valueNode(t.replicas))
		}
		topicOwner.putConfigs(n, t.configs)
	}
}

// listACLs writes one item for the ACLs that differ only in their operation.
func (s *State) listACLs(list *yaml.Node) {
	operations := map[auth.ACL]*yaml.Node{}
	for _, a := range slices.SortedFunc(slices.Values(s.acls), auth.ACL.Compare) {
		name := a.Operation.Typed()
		a.Operation = 0
		if operations[a] == nil {
			operations[a] = putACL(item(list), a)
		}
		operations[a].Content = append(operations[a].Content, textNode(name))
	}
}

// putACL writes an ACL, and returns the empty list of its operations.
func putACL(n *yaml.Node, a auth.ACL) *yaml.Node {
	put(n, "principal", textNode(a.Principal.Typed()))
	operations := put(n, strings.ToLower(a.Permission.String()), listNode())
	operations.Style = yaml.FlowStyle
	r := a.Resource
	if r.Type == auth.Cluster {
		put(n, resourceKeys[r.Type], valueNode(true))
	} else {
		put(n, resourceKeys[r.Type], textNode(r.Name))
	}
	if r.Pattern == auth.Prefixed || r.Typed() != r.Name {
		put(n, "prefix", valueNode(r.Pattern == auth.Prefixed))
	}
	if a.Host != auth.Wildcard {
		put(n, "host", textNode(a.Host))
	}
	return operations
}

func (s *State) listQuotas(list *yaml.Node) {
	byName := func(a, b client.Quota) int { return strings.Compare(entityName(a.Who), entityName(b.Who)) }
	for _, q := range slices.SortedFunc(slices.Values(s.quotas), byName) {
		n := item(list)
		for _, kind := range client.EntityTypes {
			if _, has := q.Who[kind]; has {
				put(n, kind, textNode(q.Who.Typed(kind)))
			}
		}
		limits := put(n, "limits", mappingNode())
		for _, kind := range client.QuotaKinds {
			if limit, ok := q.Limits[kind.Key]; ok {
				put(limits, kind.Name, valueNode(kind.Format(limit)))
			}
		}
	}
}
