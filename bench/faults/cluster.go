//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/test/support/harness"
)

const (
	kafkaPort = 9092
	// fewCoordinators shortens the start. Each node still coordinates some groups.
	fewCoordinators = "offsets.topic.num.partitions=3"
	// quickJava leaves out Java's optimizing compiler, which would compete with the light load for
	// all of a short trial.
	quickJava = "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 -XX:-UsePerfData"
)

// cluster is a running cluster of the trial's system.
type cluster struct {
	harness.Cluster
	client *kgo.Client
	admin  *kadm.Client
}

// startCluster starts a server on each of the hosts. wrapper is a command that runs the server.
func (l *lab) startCluster(ctx context.Context, hosts []int, wrapper ...string) (*cluster, error) {
	if l.system == kafka {
		err := harness.RunContext(ctx, "env", quickJava, "KAFKA_NETWORK="+network, fmt.Sprint("KAFKA_PORT=", kafkaPort),
			"KAFKA_PROPERTIES="+fewCoordinators, "bash", kafkaScript, "prepare", l.trialDir)
		if err != nil {
			return nil, err
		}
	}
	c := new(cluster)
	for _, host := range hosts {
		n := l.newNode(host, hosts, wrapper)
		if err := n.Start(); err != nil {
			return nil, err
		}
		c.Nodes = append(c.Nodes, n)
	}
	var err error
	c.client, err = c.NewClient()
	if err != nil {
		return nil, err
	}
	c.admin = kadm.NewClient(c.client)
	return c, poller.Retry(ctx, func() error {
		m, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.client) // kadm would answer from its cache
		if err == nil && len(m.Brokers) < len(hosts) {
			return errors.New("a node has not joined")
		}
		return err
	})
}

func (l *lab) newNode(id int, all []int, wrapper []string) *harness.Node {
	var n *harness.Node
	cfg := harness.Config{
		ID:      id,
		Dir:     filepath.Join(l.trialDir, fmt.Sprint("data-", id)),
		LogFile: filepath.Join(l.logDir, fmt.Sprintf("node-%d.log", id)),
		Prefix:  append(on(id), wrapper...),
		OnExit: func(err error) {
			ended := fmt.Errorf("node %d has ended (%v):\n%s", id, err, n.Tail())
			if l.faulty.Load() && id == l.node {
				log.Print(ended) // to stop is a fair answer to a fault
				return
			}
			l.fail(ended)
		},
	}
	if l.system == kafka {
		cfg.Kafka = fmt.Sprint(address(id), ":", kafkaPort+id-1)
		cfg.Command = slices.Concat(cfg.Prefix, []string{"env", quickJava, "bash", kafkaScript, "broker", l.trialDir, fmt.Sprint(id)})
	} else {
		var peers []string
		for _, peer := range all {
			peers = append(peers, fmt.Sprintf("%d@%s:5001", peer, address(peer)))
		}
		cfg.Bin = filepath.Join(l.bin, "chronik-server")
		cfg.Kafka = fmt.Sprint(address(id), ":", kafkaPort)
		cfg.Raft = address(id) + ":5001"
		cfg.Admin = address(id) + ":9644"
		cfg.Flags = []string{"--peers", strings.Join(peers, ","), "--kafka-config", fewCoordinators}
		cfg.Flags = append(cfg.Flags, strings.Fields(l.flags)...)
	}
	n = harness.NewNode(cfg)
	return n
}

// createTopic makes a topic with a replica on each node, and waits until the leaders lead its
// partitions in turn.
func (c *cluster) createTopic(ctx context.Context, name string, partitions int, leaders []int) error {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	var all kadm.TopicsSet
	for p := range partitions {
		all.Add(name, int32(p))
		replicas := []int32{int32(leaders[p%len(leaders)])}
		for _, n := range c.Nodes {
			if int32(n.ID) != replicas[0] {
				replicas = append(replicas, int32(n.ID))
			}
		}
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: replicas})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, topic)
	return poller.Retry(ctx, func() error {
		res, err := req.RequestWith(ctx, c.client)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(res.Topics[0].ErrorCode); err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return fmt.Errorf("creating %s: %w", name, err)
		}
		if _, err := c.admin.ElectLeaders(ctx, kadm.ElectPreferredReplica, all); err != nil {
			return err
		}
		return c.settled(ctx, name)
	})
}

// settled returns an error unless each partition has its preferred leader and all its replicas.
func (c *cluster) settled(ctx context.Context, topic string) error {
	topics, err := c.admin.ListTopics(ctx, topic)
	if err != nil {
		return err
	}
	for _, p := range topics[topic].Partitions {
		if len(p.ISR) < len(c.Nodes) || p.Leader != p.Replicas[0] {
			return fmt.Errorf("%s-%d has leader %d, and %v of %v are in sync", topic, p.Partition, p.Leader, p.ISR, p.Replicas)
		}
	}
	return topics.Error()
}

// groupAt returns the name of a group that a node coordinates.
func (c *cluster) groupAt(ctx context.Context, node int, prefix string) (name string, err error) {
	tries := 0
	err = poller.Retry(ctx, func() error {
		tries++
		name = fmt.Sprint(prefix, "-", tries)
		found := c.admin.FindGroupCoordinators(ctx, name)[name]
		if found.Err == nil && int(found.NodeID) != node {
			return fmt.Errorf("node %d coordinates no group", node)
		}
		return found.Err
	})
	return name, err
}
