package audit

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/policy"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/node/nodetest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// resultError returns the error in the result of an admin command.
func resultError(tags *kmsg.Tags, tag uint32) error {
	result, err := adminapi.Get[struct{ Error string }](tags, tag)
	if err == nil && result.Error != "" {
		return errors.New(result.Error)
	}
	return err
}

// command sends an admin command that travels in IncrementalAlterConfigs.
func (c *cluster) command(m *member, tag uint32, command any) error {
	req := &kmsg.IncrementalAlterConfigsRequest{}
	adminapi.Put(&req.UnknownTags, tag, command)
	resp, err := req.RequestWith(c.t.Context(), m.client.SeedBrokers()[0])
	if err != nil {
		return err
	}
	return resultError(&resp.UnknownTags, tag)
}

func (c *cluster) sendAdminCommands(m *member) {
	c.expect(tagName(adminapi.BucketTag), audit.BackupCommand, "", func() error {
		return c.command(m, adminapi.BucketTag, adminapi.BucketCommand{Create: "nightly"})
	})

	shop := policy.Policy{Prefix: "shop."}
	c.expect(tagName(adminapi.PoliciesTag), audit.PolicySet, "prefix=shop.", func() error {
		return c.command(m, adminapi.PoliciesTag, adminapi.PolicyCommand{Policy: shop})
	})
	c.expect(tagName(adminapi.PoliciesTag), audit.PolicyDeleted, "prefix=shop.", func() error {
		return c.command(m, adminapi.PoliciesTag, adminapi.PolicyCommand{Policy: shop, Delete: true})
	})

	bob := certs.Revocation{Subject: "CN=bob", IssuedBefore: time.Unix(1e9, 0)}
	c.expect(tagName(adminapi.RevocationsTag), audit.CertificatesRevoked, "subject=CN=bob", func() error {
		return c.command(m, adminapi.RevocationsTag, adminapi.RevocationCommand{Revocation: bob})
	})
	c.expect(tagName(adminapi.RevocationsTag), audit.RevocationUndone, "issued_before=2001-09-09T01:46:40Z", func() error {
		return c.command(m, adminapi.RevocationsTag, adminapi.RevocationCommand{Revocation: bob, Undo: true})
	})

	source := nodetest.Start(c.t, 1, nil)[0]
	check(c.t, os.WriteFile(filepath.Join(c.links, "old.properties"), []byte("bootstrap.servers="+source.KafkaAddr()), 0o600))
	c.expect(tagName(adminapi.LinksTag), audit.LinkCommand, "link=old verb=create", func() error {
		settings := metadata.LinkSettings{Topics: "ledger"}
		return c.command(m, adminapi.LinksTag, adminapi.LinkCommand{Verb: "create", Name: "old", Execute: true, Settings: settings})
	})

	c.expect(tagName(adminapi.DiagnosticsTag), audit.FileCollected, "node=1", func() error {
		req := &kmsg.DescribeClusterRequest{EndpointType: 1}
		adminapi.Put(&req.UnknownTags, adminapi.DiagnosticsTag, adminapi.DiagnosticsQuery{Node: 1, File: adminapi.VersionFile})
		resp, err := req.RequestWith(c.t.Context(), m.client)
		if err != nil {
			return err
		}
		return resultError(&resp.UnknownTags, adminapi.DiagnosticsTag)
	})

	c.relayRequest(m)
}

// relayRequest has the other node of two handle a request.
func (c *cluster) relayRequest(m *member) {
	topic, other := c.newTopic(), 3-m.ID()
	relayed := c.connect(m.endpoint).SeedBrokers()[0]
	versions := &kmsg.ApiVersionsRequest{ClientSoftwareName: "test", ClientSoftwareVersion: "1"}
	adminapi.Put(&versions.UnknownTags, adminapi.RelayTag, adminapi.Relay{Node: other})
	_, err := versions.RequestWith(c.t.Context(), relayed)
	check(c.t, err)

	c.expect("IncrementalAlterConfigs", audit.ConfigChanged, fmt.Sprintf("name=%s log_of_node=%d", topic, other), func() error {
		req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("5000")}},
		}}}
		_, err := req.RequestWith(c.t.Context(), relayed)
		return err
	})
}

// createOn creates a topic whose only replica is on a node.
func (c *cluster) createOn(id int32, topic string) {
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: topic, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{id}}},
	}}}
	check(c.t, ask(c, c.nodes[0], req, func(r *kmsg.CreateTopicsResponse) int16 { return r.Topics[0].ErrorCode }))
}

// loseANode takes the last of three nodes through the loss of its disk, and removes it.
func (c *cluster) loseANode() {
	ctx, m, lost := c.t.Context(), c.nodes[0], c.nodes[2]
	c.createOn(1, "single")
	c.confirm(m, "/topic/replicas", "name=single", audit.ReplicasReassigned, "topic=single old=[1]")
	check(c.t, firstError(m.admin.DeleteTopics(ctx, "single")))

	c.createOn(3, "moving")
	c.createOn(3, "lost")
	c.stop(lost.Node)

	poll.NoError(c.t, bound, func() error {
		return firstError(m.admin.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{"moving": {0: {1}}}))
	})
	c.submit(m, "/moves/throttle", "rate=10MiB", audit.ConfigChanged, "config=reassignment.throttled.rate")
	c.confirm(m, "/moves/cancel", "", audit.ReplicasReassigned, "topic=moving canceled=true")

	empty, err := node.Open(node.Options{Config: lost.cfg, FS: vfs.NewMem(100), Logger: slog.New(slog.DiscardHandler)})
	check(c.t, err)
	defer c.stop(empty)
	c.expect(tagName(adminapi.AbandonTag), audit.DirectoryAbandoned, "node=3", func() error {
		req := &kmsg.UnregisterBrokerRequest{BrokerID: 3}
		req.UnknownTags.Set(adminapi.AbandonTag, nil)
		return ask(c, m, req, func(r *kmsg.UnregisterBrokerResponse) int16 { return r.ErrorCode })
	})

	c.expect(tagName(adminapi.UncleanTag), audit.UncleanElection, "topic=lost partitions=0 done=true", func() error {
		req := &kmsg.ElectLeadersRequest{
			ElectionType: 1, TimeoutMillis: 60_000, Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "lost", Partitions: []int32{0}}},
		}
		req.UnknownTags.Set(adminapi.UncleanTag, []byte{adminapi.UncleanExecute})
		resp, err := req.RequestWith(ctx, m.client.SeedBrokers()[0])
		if err != nil {
			return err
		}
		return resultError(&resp.UnknownTags, adminapi.UncleanTag)
	})

	check(c.t, firstError(m.admin.DeleteTopics(ctx, "lost", "moving")))
	c.confirm(m, "/node/drain", "node=3", audit.ConfigChanged, "resource=Broker name=3")
	c.confirm(m, "/node/drain/cancel", "node=3", audit.ConfigChanged, "resource=Broker name=3 config=node.drain")
	c.confirm(m, "/node/drain", "node=3", audit.ConfigChanged, "resource=Broker name=3")
	c.stop(empty)
	c.confirm(m, "/node/remove", "node=3", audit.NodeRemoved, "node=3")
	c.seen[declared{"UnregisterBroker", audit.NodeRemoved}] = true // The console has sent that request.
}
