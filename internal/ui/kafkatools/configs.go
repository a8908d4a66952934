package kafkatools

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	// assignment matches name=value at the start of --add-config. A value with commas is in brackets.
	assignment = regexp.MustCompile(`^\s*([\w.-]+)=(?:\[([^\]]*)\]|([^,]*))(?:,|$)`)
	credential = regexp.MustCompile(`^(?:iterations=(\d{1,6}),)?password=(.+?)(?:,iterations=(\d{1,6}))?$`)

	errConfigs = errors.New("only --alter --add-config for a topic, or for a user's passwords, is supported: " +
		"use chronik config, chronik quota or chronik apply for the rest")
)

func configs(in *invocation) func(context.Context) error {
	alter := in.flags.Bool("alter", false, "change configs")
	kind := in.flags.String("entity-type", "topics", "topics or users")
	name := in.flags.String("entity-name", "", "the topic or the user")
	in.flags.StringVar(name, "topic", "", "the topic")
	added := in.flags.String("add-config", "", "name=value,... or SCRAM-SHA-512=[password=...]")
	// Testcontainers for Node creates its user through the ZooKeeper in the broker's container.
	zookeeper := in.flags.String("zookeeper", "", "localhost:2181 stands for the broker at localhost:9092")
	return func(ctx context.Context) error {
		if *zookeeper == "localhost:2181" && in.servers == "" {
			in.servers = "localhost:9092"
		}
		ops := assignments(*added)
		passwords := credentials(*name, ops)
		if supported := *kind == "topics" || *kind == "users" && passwords != nil; !supported || !*alter || *name == "" || ops == nil {
			return errConfigs
		}
		_, err := in.connect(ctx, 1)
		if err != nil {
			return err
		}
		if *kind == "users" {
			err = in.setCredentials(ctx, passwords)
		} else {
			err = in.Alter(ctx, kmsg.ConfigResourceTypeTopic, []string{*name}, ops...)
		}
		if err == nil {
			fmt.Fprintf(in.out, "Completed updating config for %s %s.\n", strings.TrimSuffix(*kind, "s"), *name)
		}
		return err
	}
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
