package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/test/support/harness"
)

// user is the clients' principal. It may read the topics and groups whose names begin with "jobs".
const user, password = "worker", "a long password"

// loginFile has that login for Java.
var loginFile = filepath.Join(os.Getenv("WORK"), "login.properties")

// cluster has three nodes. One of them coordinates all groups, so that one kill hits all clients.
type cluster struct {
	nodes  *harness.Cluster
	direct string            // the nodes' listeners with logins
	front  *harness.Balancer // one address for further such listeners
	client *kgo.Client       // of a super user
	admin  *kadm.Client
}

func (c *cluster) start() error {
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	defer cancel()
	dir, err := os.MkdirTemp(os.Getenv("WORK"), "cluster")
	if err != nil {
		return err
	}
	flags := harness.ConfigFlags("authorizer.mode=enforce", "super.users=User:ANONYMOUS",
		"offsets.topic.num.partitions=1", "group.share.heartbeat.interval.ms=1000",
		"group.share.max.record.lock.duration.ms=3600000")
	if c.nodes, err = harness.New(os.Getenv("SERVER"), dir, 3, flags...); err != nil {
		return err
	}
	if c.front, err = harness.NewBalancer(); err != nil {
		return err
	}
	addrs, err := harness.FreeAddrs(6)
	if err != nil {
		return err
	}
	direct := addrs[:3]
	behind := addrs[3:]
	for i, n := range c.nodes.Nodes {
		n.Use("", "--kafka-addr", "sasl_plaintext://"+direct[i],
			"--kafka-addr", "sasl_plaintext://"+behind[i]+"?name=front&mode=one-address&advertised="+c.front.Addr())
	}
	c.direct = strings.Join(direct, ",")
	c.front.Serve(behind)
	if err := c.nodes.Start(ctx); err != nil {
		return err
	}
	if c.client, err = c.nodes.NewClient(kgo.RecordPartitioner(kgo.RoundRobinPartitioner())); err != nil {
		return err
	}
	c.admin = kadm.NewClient(c.client)
	err = harness.CreateUsers(ctx, c.admin, harness.User(user, password))
	return cmp.Or(err, c.allow(ctx, kadm.OpRead, "jobs"), os.WriteFile(loginFile, fmt.Appendf(nil, `security.protocol=SASL_PLAINTEXT
sasl.mechanism=SCRAM-SHA-512
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;
`, user, password), 0o600))
}

func (c *cluster) stop() {
	if c.client != nil {
		c.client.Close()
	}
	if c.front != nil {
		c.front.Close()
		c.nodes.Stop()
	}
}

// allow allows the user an operation on the topics and groups with a prefix.
func (c *cluster) allow(ctx context.Context, op kadm.ACLOperation, prefix string) error {
	_, err := c.admin.CreateACLs(ctx, kadm.NewACLs().Allow("User:"+user).Operations(op).Topics(prefix).Groups(prefix).ResourcePatternType(kadm.ACLPatternPrefixed))
	return err
}

// configure has a group begin at the first record, and copy dead records to the topic dlq.GROUP.
func (c *cluster) configure(ctx context.Context, group string) error {
	if _, err := c.admin.CreateTopic(ctx, 1, 3, map[string]*string{"errors.deadletterqueue.group.enable": new("true")}, "dlq."+group); err != nil {
		return err
	}
	return c.setGroup(ctx, group, "share.auto.offset.reset", "earliest",
		"errors.deadletterqueue.topic.name", "dlq."+group, "errors.deadletterqueue.copy.record.enable", "true")
}

// setGroup sets configs of a group, given as pairs of a name and a value.
func (c *cluster) setGroup(ctx context.Context, group string, configs ...string) error {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for pair := range slices.Chunk(configs, 2) {
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: pair[0], Value: &pair[1]})
	}
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// killLeader kills the leader of a topic's first partition, and starts it again after meanwhile.
func (c *cluster) killLeader(ctx context.Context, topic string, meanwhile func() error) error {
	var n *harness.Node
	if err := await(ctx, func() error {
		topics, err := c.admin.ListTopicsWithInternal(ctx, topic)
		if n = c.nodes.Node(topics[topic].Partitions[0].Leader); n == nil {
			return fmt.Errorf("%s has no leader: %v", topic, err)
		}
		return nil
	}); err != nil {
		return err
	}
	n.Kill()
	return cmp.Or(meanwhile(), n.StartAndAwait(ctx))
}

// finished waits until a group has finished all records of its topic.
func (c *cluster) finished(ctx context.Context, group, topic string) error {
	return await(ctx, func() error {
		all, err := c.admin.DescribeShareGroupOffsets(ctx, group)
		for p := range int32(partitions) {
			if o, ok := all[group].Offsets[topic][p]; !ok || o.Lag != 0 {
				return fmt.Errorf("%s has not finished partition %d: %+v, %v", group, p, o, err)
			}
		}
		return nil
	})
}
