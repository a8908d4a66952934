package clusterfile

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/config"
)

// Source is the text of a file. Files with passwords are found relative to its path.
type Source struct {
	Path string
	Text []byte
}

// Secrets gives Parse the passwords that a file refers to.
type Secrets struct {
	Getenv   func(name string) string
	ReadFile func(path string) (password string, err error)
}

// Parse reads files as if they were one. The error lists all mistakes, each as FILE:LINE: text, and
// shows no password.
func Parse(sources []Source, secrets Secrets) (*File, error) {
	p := parser{file: &File{sections: map[string]location{}}, secrets: secrets, seen: map[string]location{}}
	var errs []error
	for _, source := range sources {
		p.reader = newReader(source)
		documents := slices.DeleteFunc(p.documents(source.Text), absent)
		if len(documents) == 0 && p.err() == nil {
			errs = append(errs, fmt.Errorf("%s is empty: chronik export writes a file to begin with", source.Path))
		}
		for _, document := range documents {
			p.document(document)
		}
		errs = append(errs, p.err())
	}
	return p.file, errors.Join(errs...)
}

type parser struct {
	*reader
	file    *File
	secrets Secrets
	seen    map[string]location // where each topic, group, user and quota was defined
}

func (p *parser) note(n *yaml.Node, text string) {
	if text != "" {
		p.file.notes = append(p.file.notes, fmt.Sprintf("%s: %s", p.at(n), text))
	}
}

func (p *parser) document(n *yaml.Node) {
	readItem := map[string]func(*yaml.Node){
		policiesSection: p.policy, topicsSection: p.topic, groupsSection: p.group, usersSection: p.user, aclsSection: p.acl, quotasSection: p.quota,
	}
	fields := p.fields(n, sections...)
	for _, section := range sections {
		value := fields[section]
		if absent(value) {
			if value != nil && section != clusterSection {
				p.note(value, fmt.Sprintf("%s has no value, and is not compared: write %[1]s: [] for none", section))
			}
			continue
		}
		p.file.sections[section] = p.at(value)
		if section == clusterSection {
			p.once(value, "the cluster")
			p.file.cluster = configured{at: p.at(value), configs: p.configs(p.fields(value, "configs")["configs"], config.Brokers)}
			continue
		}
		for _, item := range p.list(value) {
			readItem[section](item)
		}
	}
}

func (p *parser) once(n *yaml.Node, what string) {
	if first, ok := p.seen[what]; ok {
		p.fail(n, "%s is defined already, at %s", what, first)
		return
	}
	p.seen[what] = p.at(n)
}

// named reads an item that has a name and further keys. The name is empty after a mistake.
func (p *parser) named(n *yaml.Node, kind string, keys ...string) (name string, fields map[string]*yaml.Node) {
	fields = p.fields(n, append([]string{"name"}, keys...)...)
	switch value := fields["name"]; {
	case fields == nil:
	case absent(value) || value.Value == "":
		p.fail(n, "the %s needs a name", kind)
	default:
		name = value.Value
		p.once(n, kind+" "+name)
	}
	return name, fields
}

var topicName = regexp.MustCompile(`^[a-zA-Z0-9._-]{0,249}$`)

func (p *parser) topic(n *yaml.Node) {
	name, fields := p.named(n, "topic", "partitions", "replicas", "configs")
	if !topicName.MatchString(name) {
		p.fail(n, "%q is not a valid topic name: use up to 249 ASCII letters, digits, dots, _ and -", name)
	}
	// The cluster validates each batch of new topics alone, and so could find this collision too late.
	if plain := strings.ReplaceAll(name, ".", "_"); p.seen["topic "+name] == p.at(n) {
		p.once(n, "a topic that differs from "+plain+" only in . and _")
	}
	t := topic{
		configured: configured{p.at(n), name, p.configs(fields["configs"], config.Topics)},
		partitions: p.count(fields["partitions"], config.MaxPartitionsPerTopic),
		replicas:   p.count(fields["replicas"], math.MaxInt16),
	}
	if t.replicas == 2 {
		p.note(n, config.TwoReplicas+": with three nodes, write replicas: 3, and run chronik apply again")
	}
	p.file.topics = append(p.file.topics, t)
}

func (p *parser) group(n *yaml.Node) {
	name, fields := p.named(n, "group", "configs")
	p.file.groups = append(p.file.groups, configured{p.at(n), name, p.configs(fields["configs"], config.Groups)})
}

func (p *parser) configs(n *yaml.Node, table *config.Table) map[string]string {
	out := map[string]string{}
	values := p.mapping(n)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		at := values[name]
		if absent(at) {
			p.fail(at, `%s has no value: remove the line, or write "" for an empty one`, name)
			continue
		}
		value, err := configValue(table, name, p.texts(at))
		if err != nil {
			p.fail(at, "%w", err)
			continue
		}
		p.note(at, table.Caveat(name, value))
		out[name] = value
	}
	return out
}

// configValue turns a value as users type it, or the elements of a list, into Kafka's form.
func configValue(table *config.Table, name string, typed []string) (string, error) {
	def, err := table.Find(name)
	switch {
	case err != nil:
		return "", err
	case def.Internal:
		return "", fmt.Errorf("%s can't be kept in a file, because it is one of Kafka's internal configs", name)
	case def.Secret:
		return "", fmt.Errorf("%s can't be kept in a file, because the cluster does not show its value", name)
	case table == config.Brokers && def.ReadOnly:
		return "", fmt.Errorf("%s can't be changed while the cluster runs: put it into the nodes' settings", name)
	}
	value := strings.Join(typed, ",")
	if name == config.SuperUsers {
		value = strings.Join(typed, ";")
	}
	if def.Type == config.Int || def.Type == config.Long {
		value = withoutExponent(value)
	}
	if value, err = change.ParseConfigValue(table, name, value); err != nil {
		return "", err
	}
	return value, def.Validate(value)
}
