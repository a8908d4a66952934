package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	// assignment matches name=value at the start of --add-config. A value with commas is in brackets.
	assignment = regexp.MustCompile(`^\s*([\w.-]+)=(?:\[([^\]]*)\]|([^,]*))(?:,|$)`)
	credential = regexp.MustCompile(`^(?:iterations=\d+,)?password=(.+)$`)

	errConfigs = errors.New("only --alter --add-config for a topic, or for one password of a user, is supported: " +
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
		password := onlyPassword(ops)
		if supported := *kind == "topics" || *kind == "users" && password != ""; !supported || !*alter || *name == "" || ops == nil {
			return errConfigs
		}
		_, err := in.connect(ctx, 1)
		if err != nil {
			return err
		}
		if *kind == "users" {
			err = in.SetPassword(ctx, *name, password)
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

// onlyPassword returns the password if all assignments set the same one, and otherwise "".
func onlyPassword(ops []kadm.AlterConfig) (password string) {
	for _, op := range ops {
		m := credential.FindStringSubmatch(*op.Value)
		if m == nil || !strings.HasPrefix(op.Name, "SCRAM-SHA-") || password != "" && password != m[1] {
			return ""
		}
		password = m[1]
	}
	return password
}
