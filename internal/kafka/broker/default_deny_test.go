package broker

import (
	"context"
	"reflect"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// These tests are about what allow.everyone.if.no.acl.found=true leaves closed.

type countedLinkCommands struct{ *countedCommands }

func (countedLinkCommands) Status(context.Context, adminapi.LinkQuery) []adminapi.LinkStatus {
	return nil
}

func (c countedLinkCommands) Execute(context.Context, adminapi.LinkCommand) (adminapi.LinkResult, error) {
	c.Add(1)
	return adminapi.LinkResult{}, nil
}

func TestNobodyOrdersBackupsOrLinksForLackOfARule(t *testing.T) {
	var commands countedCommands
	f := newFleet(t, 1, func(_ int32, c *Config) { c.Backups, c.Links = &commands, countedLinkCommands{&commands} })
	f.set(config.AllowWithoutACL, "true")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	c, req := f.nodes[1].dial(t), kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.UnknownTags.Set(adminapi.BucketTag, []byte(`{"Restore":"pay","From":"nightly","As":"mine"}`))
	req.UnknownTags.Set(adminapi.LinksTag, []byte(`{"Verb":"promote"}`))
	if ask[*kmsg.IncrementalAlterConfigsResponse](c, 1, req); commands.Load() != 0 {
		t.Errorf("%d commands of a stranger were executed", commands.Load())
	}
	f.allow(auth.Wildcard, auth.Alter, auth.Cluster, auth.ClusterName)
	if ask[*kmsg.IncrementalAlterConfigsResponse](c, 1, req); commands.Load() != 2 {
		t.Errorf("%d of 2 commands were executed with an ACL", commands.Load())
	}
}

func TestNobodyChangesTheClusterForLackOfARule(t *testing.T) {
	f, login := governed(t, 1, "stranger")
	f.set(config.AllowWithoutACL, "true")
	topic, c := f.topic("pay", 1), login("stranger")
	refused := func(version int16, req kmsg.Request) {
		t.Helper()
		resp := ask[kmsg.Response](c, version, req)
		if !slices.Contains(refusedWith(reflect.ValueOf(resp)), kerr.ClusterAuthorizationFailed.Code) {
			t.Errorf("%s is answered with %+v", request.APIName(req.Key()), resp)
		}
	}
	for a := range served() {
		if slices.Contains(a.access, need{auth.Alter, auth.Cluster}) || slices.Contains(a.access, need{auth.AlterConfigs, auth.Cluster}) {
			req := kmsg.RequestForKey(a.key)
			about(reflect.ValueOf(req).Elem(), topic.Name, topic.ID, nil)
			refused(a.max, req)
		}
	}
	refused(1, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "log.retention.ms", Value: new("1")}},
	}}})
}

func TestTheServersTopicsAreNotOpenForLackOfARule(t *testing.T) {
	f, login := governed(t, 1, "stranger")
	f.set(config.AllowWithoutACL, "true")
	c := login("stranger")
	for _, name := range []string{metadata.SchemasTopic, metadata.OffsetsTopic, metadata.TransactionTopic} {
		topic := f.topic(name, 1)
		fetch := func() int16 {
			return ask[*kmsg.FetchResponse](c, 11, fetchReq(topic, 0, 0)).Topics[0].Partitions[0].ErrorCode
		}
		create := &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1}}}
		configure := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name}}}
		for what, got := range map[string]int16{
			"reads":      fetch(),
			"writes":     firstProduced(ask[*kmsg.ProduceResponse](c, 9, produceReq(topic, 0, batch(t, "x", 1), 1))).ErrorCode,
			"creates":    ask[*kmsg.CreateTopicsResponse](c, 5, create).Topics[0].ErrorCode,
			"configures": ask[*kmsg.AlterConfigsResponse](c, 2, configure).Resources[0].ErrorCode,
			"deletes":    ask[*kmsg.DeleteTopicsResponse](c, 5, &kmsg.DeleteTopicsRequest{TopicNames: []string{name}}).Topics[0].ErrorCode,
		} {
			if got != kerr.TopicAuthorizationFailed.Code {
				t.Errorf("a stranger %s %s: error %d", what, name, got)
			}
		}
		f.allow("stranger", auth.Read, auth.Topic, name)
		if got := fetch(); got != 0 {
			t.Errorf("reading %s with an ACL: error %d", name, got)
		}
	}
}
