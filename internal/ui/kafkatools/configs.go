package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	// assignment matches name=value at the start of --add-config. A value with commas is in brackets.
	assignment = regexp.MustCompile(`^\s*([\w.-]+)=(?:\[([^\]]*)\]|([^,]*))(?:,|$)`)
	credential = regexp.MustCompile(`^(?:iterations=(\d{1,6}),)?password=(.+?)(?:,iterations=(\d{1,6}))?$`)
)

// entityType has the resource type of an entity, and the source of the configs that are set on it.
type entityType struct {
	resource kmsg.ConfigResourceType
	source   kmsg.ConfigSource
}

// entityTypes has zero values for users and clients, which have quotas and passwords instead of configs.
var entityTypes = map[string]entityType{
	"topics":  {kmsg.ConfigResourceTypeTopic, kmsg.ConfigSourceDynamicTopicConfig},
	"brokers": {kmsg.ConfigResourceTypeBroker, kmsg.ConfigSourceDynamicBrokerConfig},
	"groups":  {kmsg.ConfigResourceTypeGroupConfig, kmsg.ConfigSourceGroupConfig},
	"users":   {},
	"clients": {},
}

type configsTool struct {
	*invocation
	kind, name     string
	isDefault, all bool
	added          string
	deleted        []string
}

func configs(in *invocation) func(context.Context) error {
	t := &configsTool{invocation: in}
	f := in.flags
	f.Bool("alter", false, "change a topic's configs, or a user's passwords")
	f.Bool("describe", false, "show configs")
	kinds := f.StringArray("entity-type", nil, "topics, brokers, groups, users or clients")
	f.StringVar(&t.name, "entity-name", "", "the entity's name or id")
	f.BoolVar(&t.isDefault, "entity-default", false, "the default of all brokers, users or clients")
	for kind := range entityTypes {
		f.Func(strings.TrimSuffix(kind, "s"), "short for --entity-type "+kind+" --entity-name", func(name string) error {
			*kinds = append(*kinds, kind)
			t.name = name
			return nil
		})
	}
	f.BoolVar(&t.all, "all", false, "with --describe, also show the configs that are not set")
	f.StringVar(&t.added, "add-config", "", "name=value,... or SCRAM-SHA-512=[password=...]")
	f.StringSliceVar(&t.deleted, "delete-config", nil, "the topic configs to remove")
	// Testcontainers for Node creates its user through the ZooKeeper in the broker's container.
	zookeeper := f.String("zookeeper", "", "localhost:2181 stands for the broker at localhost:9092")
	return func(ctx context.Context) error {
		if *zookeeper == "localhost:2181" && in.servers == "" {
			in.servers = "localhost:9092"
		}
		t.kind = cmp.Or(strings.Join(slices.Compact(*kinds), " with "), "topics")
		_, badKind := choose("--entity-type", t.kind, entityTypes)
		action, badAction := in.oneOf("alter", "describe")
		switch err := cmp.Or(badKind, badAction); {
		case err != nil:
			return err
		case t.isDefault && (t.name != "" || t.kind == "topics" || t.kind == "groups"):
			return errors.New("--entity-default applies to brokers, users and clients, without a name")
		case action == "alter":
			return t.alter(ctx)
		}
		if _, err := in.connect(ctx, 1); err != nil {
			return err
		}
		return t.describe(ctx)
	}
}

func (t *configsTool) noun() string { return strings.TrimSuffix(t.kind, "s") }

func (t *configsTool) alter(ctx context.Context) error {
	ops := assignments(t.added)
	passwords := credentials(t.name, ops)
	if t.kind != "topics" && (t.kind != "users" || passwords == nil || t.deleted != nil) {
		return fmt.Errorf("--alter for anything but topic configs and new passwords is %w", errUnsupported)
	}
	if t.name == "" || ops == nil && (t.added != "" || t.deleted == nil) {
		return errors.New("--alter needs --entity-name, and --add-config name=value,... or --delete-config")
	}
	for _, name := range t.deleted {
		ops = append(ops, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: strings.TrimSpace(name)})
	}
	_, err := t.connect(ctx, 1)
	if err != nil {
		return err
	}
	if t.kind == "users" {
		err = t.setCredentials(ctx, passwords)
	} else {
		err = t.Alter(ctx, kmsg.ConfigResourceTypeTopic, []string{t.name}, ops...)
	}
	if err == nil {
		fmt.Fprintf(t.out, "Completed updating config for %s %s.\n", t.noun(), t.name)
	}
	return err
}

// assignments reads --add-config. It returns nil unless it can read all of it.
func assignments(text string) (ops []kadm.AlterConfig) {
	for text != "" {
		m := assignment.FindStringSubmatch(text)
		if m == nil {
			return nil
		}
		ops = append(ops, kadm.AlterConfig{Op: kadm.SetConfig, Name: m[1], Value: new(m[2] + m[3])})
		text = text[len(m[0]):]
	}
	return ops
}

// credentials returns a user's passwords, or nil if an assignment is something else.
func credentials(user string, ops []kadm.AlterConfig) (all []kadm.UpsertSCRAM) {
	mechanisms := map[string]kadm.ScramMechanism{"SCRAM-SHA-256": kadm.ScramSha256, "SCRAM-SHA-512": kadm.ScramSha512}
	for _, op := range ops {
		m := credential.FindStringSubmatch(*op.Value)
		if m == nil || mechanisms[op.Name] == 0 {
			return nil
		}
		iterations, _ := strconv.Atoi(cmp.Or(m[1], m[3], "4096")) // The pattern admits only a few digits.
		all = append(all, kadm.UpsertSCRAM{User: user, Mechanism: mechanisms[op.Name], Iterations: int32(iterations), Password: m[2]})
	}
	return all
}

// setCredentials sends one request for each credential, because a request may name a user only once.
func (in *invocation) setCredentials(ctx context.Context, all []kadm.UpsertSCRAM) error {
	for _, c := range all {
		results, err := in.Admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{c})
		if err := cmp.Or(err, results.Error()); err != nil {
			return err
		}
	}
	return nil
}
