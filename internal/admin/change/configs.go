package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/dataloss"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

// AlterConfigs changes the configs of topics, of a broker or of a group.
type AlterConfigs struct {
	Kind kmsg.ConfigResourceType
	// Names has one name, unless they are topics. The broker with an empty name stands for all brokers.
	Names []string
	Edits []Edit
}

// Table returns the definitions of the configs.
func (a AlterConfigs) Table() *config.Table {
	switch a.Kind {
	case kmsg.ConfigResourceTypeTopic:
		return config.Topics
	case kmsg.ConfigResourceTypeGroupConfig:
		return config.Groups
	}
	return config.Brokers
}

func (a AlterConfigs) ofTopics() bool { return a.Kind == kmsg.ConfigResourceTypeTopic }

// named returns a resource's name as the command line takes it.
func (a AlterConfigs) named(name string) string {
	if a.ofTopics() {
		return name
	}
	return client.Owner{Kind: a.Kind, Name: name}.String()
}

// inWords names resources in a sentence.
func (a AlterConfigs) inWords(names []string) string {
	switch {
	case a.ofTopics():
		return dataloss.Some(names)
	case a.Kind == kmsg.ConfigResourceTypeGroupConfig:
		return "group " + names[0]
	case names[0] == "":
		return "all nodes"
	}
	return "node " + names[0]
}

func (a AlterConfigs) need(name string) client.Need {
	switch a.Kind {
	case kmsg.ConfigResourceTypeTopic:
		return client.OnTopic(auth.AlterConfigs, name)
	case kmsg.ConfigResourceTypeGroupConfig:
		return client.OnGroup(auth.AlterConfigs, name)
	}
	return client.OnCluster(auth.AlterConfigs)
}

func (a AlterConfigs) operations() []kadm.AlterConfig {
	var operations []kadm.AlterConfig
	for _, e := range a.Edits {
		operation := kadm.AlterConfig{Op: e.Op, Name: e.Name}
		if e.Op != kadm.DeleteConfig {
			operation.Value = &e.Value
		}
		operations = append(operations, operation)
	}
	return operations
}

var editFlags = map[kadm.IncrementalOp]string{
	kadm.SetConfig: "--set", kadm.DeleteConfig: "--unset", kadm.AppendConfig: "--append", kadm.SubtractConfig: "--subtract",
}

func (a AlterConfigs) command() []string {
	command := []string{"config", "alter"}
	if a.ofTopics() {
		command = []string{"topic", "alter"}
	}

	for _, name := range a.Names {
		command = append(command, a.named(name))
	}
	for _, e := range a.Edits {
		command = append(command, editFlags[e.Op], e.argument(a.Table()))
	}
	return command
}

// Plan implements Change.
func (a AlterConfigs) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	if len(a.Edits) == 0 || len(a.Names) == 0 {
		return nil, errors.New("nothing to change: give --set, --unset, --append or --subtract")
	}
	noteEdits(c, a.Table(), a.Edits)

	valid, refused := a.send(ctx, c, true)
	p := &Plan{Command: a.command(), Refused: refused}
	if len(valid.Names) == 0 {
		return p, nil
	}

	p.say("That alters the configs of %s.", a.inWords(valid.Names))
	p.measure = func(ctx context.Context) { valid.measure(ctx, c, p) }
	p.execute = func(ctx context.Context) (done Report, _ error) {
		altered, refused := valid.send(ctx, c, false)
		for _, name := range altered.Names {
			done.say("%s altered", a.named(name))
		}
		return done, refused
	}
	if a.Kind == kmsg.ConfigResourceTypeGroupConfig && a.Edits[0].Typed != "" {
		c.NoteUnkept(ctx, a.Names[0], a.operations())
	}
	return p, nil
}

// send returns the part of the change that the cluster has accepted, and its reasons for refusing the rest.
func (a AlterConfigs) send(ctx context.Context, c *client.Cluster, dry bool) (accepted AlterConfigs, refused error) {
	failures := c.AlterEach(ctx, a.Kind, a.Names, dry, a.operations()...)

	accepted = AlterConfigs{Kind: a.Kind, Edits: a.Edits}
	for _, name := range a.Names {
		if failures[name] == nil {
			accepted.Names = append(accepted.Names, name)
			continue
		}
		refused = errors.Join(refused, Refusal{a.named(name), client.Needing(failures[name], a.need(name))})
	}
	return accepted, refused
}

// measure adds the old and new values to a plan, and the losses.
func (a AlterConfigs) measure(ctx context.Context, c *client.Cluster, p *Plan) {
	var rows []client.Alteration
	if a.ofTopics() {
		rows, p.Unchecked = c.Alterations(ctx, a.operations(), a.Names)
	} else {
		rows, p.Unchecked = c.OwnerAlterations(ctx, client.Owner{Kind: a.Kind, Name: a.Names[0]}, a.operations())
	}
	p.Basis = slices.Clone(rows)

	ctx, cancel := measuring(ctx, c)
	defer cancel()
	var losses []dataloss.Loss
	for _, r := range rows {
		losses = append(losses, r.Loss)
	}
	explainer := NewExplainer(ctx, c, losses)

	value := func(name string, v *string) string {
		if v == nil {
			return "(default)"
		}
		return client.OrDash(TypedValue(a.Table(), name, *v))
	}

	p.Head = []string{"Config", "From", "To", "Deletes"}
	if a.ofTopics() {
		p.Head = slices.Insert(p.Head, 0, "Topic")
	}
	for i, r := range rows {
		cells := []string{r.Topic, r.Config, value(r.Config, r.From), value(r.Config, r.To), client.OrDash(r.What)}
		p.Rows = append(p.Rows, cells[len(cells)-len(p.Head):])
		if r.Loses {
			rows[i].Why = explainer.Explain(ctx, r.Loss)
			p.Losses = append(p.Losses, fmt.Sprintf("%s: %s", cmp.Or(r.Topic, r.Config), rows[i].Why))
		}
	}
	p.Data = rows
}

// ParseConfigOwner returns a change without edits for "topic:NAME", "broker:ID", "brokers" or "group:NAME". It checks
// that a named broker is up.
func ParseConfigOwner(ctx context.Context, c *client.Cluster, text string) (AlterConfigs, error) {
	if topic, ok := strings.CutPrefix(text, "topic:"); ok {
		return AlterConfigs{Kind: kmsg.ConfigResourceTypeTopic, Names: []string{topic}}, nil
	}
	of, err := c.Owner(ctx, text)
	return AlterConfigs{Kind: of.Kind, Names: []string{of.Name}}, err
}
