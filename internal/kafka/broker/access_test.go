package broker

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// allow adds an ACL for a user on all resources of a type that begin with a prefix.
func (f *fleet) allow(user string, op auth.Operation, kind auth.ResourceType, prefix string) {
	f.editImage(func(img *metadata.Image) {
		img.ACLs = img.ACLs.With([]auth.ACL{{
			Resource: auth.Resource{Type: kind, Name: prefix, Pattern: auth.Prefixed}, Principal: auth.User(user),
			Host: auth.Wildcard, Operation: op, Permission: auth.Allow,
		}}, nil)
	})
}

func TestEveryAPINamesWhatAClientNeeds(t *testing.T) {
	for a := range served() {
		if a.access == nil {
			t.Errorf("%s (%d) does not say who may use it: set access, and check it in the handler", request.APIName(a.key), a.key)
		}
	}
}

func TestAnAPIWithoutAnAccessRuleIsRefused(t *testing.T) {
	policy := &auth.Policy{}
	if err := (&api{key: 60}).checkAccess(policy); !errors.Is(err, errRequest) {
		t.Errorf("without access: %v", err)
	}
	if err := (&api{key: 60}).checkAccess(nil); err != nil {
		t.Errorf("while ACLs are off: %v", err)
	}
	if err := (&api{key: 60, access: free}).checkAccess(policy); err != nil {
		t.Errorf("with access: %v", err)
	}
}

func TestPermissionsCountFromTheNextRequestOn(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("secret", 1)
	f.addUser("alice", "x")
	f.set(config.SASLMechanisms, "PLAIN")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	c := f.nodes[1].dial(t, "sasl")
	c.loginPlain("alice", "x")
	code := func() int16 {
		return ask[*kmsg.FetchResponse](c, 11, fetchReq(topic, 0, 0)).Topics[0].Partitions[0].ErrorCode
	}
	if got := code(); got != kerr.TopicAuthorizationFailed.Code {
		t.Errorf("without an ACL: %d", got)
	}
	f.allow("alice", auth.Read, auth.Topic, "sec")
	if got := code(); got != 0 {
		t.Errorf("with an ACL: %d", got)
	}
	f.editImage(func(img *metadata.Image) { img.ACLs = nil })
	if got := code(); got != kerr.TopicAuthorizationFailed.Code {
		t.Errorf("after the ACL is gone: %d", got)
	}
}

// restrictedClient returns a connection of the user alice, who has no ACLs yet.
func restrictedClient(t *testing.T, f *fleet) *client {
	f.addUser("alice", "x")
	f.set(config.SASLMechanisms, "PLAIN")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)

	c := f.nodes[1].dial(t, "sasl")
	c.loginPlain("alice", "x")
	return c
}

func TestClusterActionAllowsAskingForEpochs(t *testing.T) {
	f := newFleet(t, 1)
	c := restrictedClient(t, f)
	code := func() int16 {
		req := kmsg.NewPtrOffsetForLeaderEpochRequest()
		req.Topics = []epochQuestion{{Topic: "missing", Partitions: make([]kmsg.OffsetForLeaderEpochRequestTopicPartition, 1)}}
		return ask[*kmsg.OffsetForLeaderEpochResponse](c, 4, req).Topics[0].Partitions[0].ErrorCode
	}

	if got := code(); got != kerr.TopicAuthorizationFailed.Code {
		t.Errorf("without an ACL: %d", got)
	}
	f.allow("alice", auth.ClusterAction, auth.Cluster, auth.ClusterName)
	if got := code(); got != kerr.UnknownTopicOrPartition.Code {
		t.Errorf("with an ACL: %d", got)
	}
}

func TestDeleteTopicsReportsAMissingTopicToWhoMayDescribeIt(t *testing.T) {
	f := newFleet(t, 1)
	f.topic("seen", 1)
	c := restrictedClient(t, f)
	f.allow("alice", auth.Describe, auth.Topic, "seen")

	for name, want := range map[string]*kerr.Error{
		"seen":           kerr.TopicAuthorizationFailed,
		"seen-missing":   kerr.UnknownTopicOrPartition,
		"hidden-missing": kerr.TopicAuthorizationFailed,
	} {
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.TopicNames = []string{name}
		if got := ask[*kmsg.DeleteTopicsResponse](c, 5, req).Topics[0].ErrorCode; got != want.Code {
			t.Errorf("%s: code %d, want %v", name, got, want)
		}
	}
}

func TestTopicsWithoutACLsCanBeOpen(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 1)
	f.addUser("alice", "x")
	f.set(config.SASLMechanisms, "PLAIN")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	c := f.nodes[1].dial(t, "sasl")
	c.loginPlain("alice", "x")
	for value, want := range map[string]int16{"false": kerr.TopicAuthorizationFailed.Code, "true": 0} {
		f.set(config.AllowWithoutACL, value)
		if got := ask[*kmsg.FetchResponse](c, 11, fetchReq(topic, 0, 0)).Topics[0].Partitions[0].ErrorCode; got != want {
			t.Errorf("%s=%s: error %d, want %d", config.AllowWithoutACL, value, got, want)
		}
	}
}

// A fetch that waits for records must not get those that are written after the permission is gone.
func TestAWaitingFetchLosesItsPermission(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 1)
	f.addUser("alice", "x")
	f.set(config.SASLMechanisms, "PLAIN")
	f.allow("alice", auth.Read, auth.Topic, "t")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	c := f.nodes[1].dial(t, "sasl")
	c.loginPlain("alice", "x")
	req := fetchReq(topic, 60_000, 0)
	corr := c.send(11, req)
	p := f.part("t", 0)
	poll.Until(t, time.Minute, "the fetch waits", func() bool {
		return p.watchers.Len() > 0
	})
	f.editImage(func(img *metadata.Image) { img.ACLs = nil })
	f.set(config.SuperUsers, "User:ANONYMOUS")
	writer := f.nodes[1].dial(t)
	if resp := ask[*kmsg.ProduceResponse](writer, 9, produceReq(topic, 0, batch(t, "secret", 1), 1)); resp.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Fatalf("%+v", resp)
	}
	got := recv[*kmsg.FetchResponse](c, corr, req).Topics[0].Partitions[0]
	if got.ErrorCode != kerr.TopicAuthorizationFailed.Code || len(got.RecordBatches) > 0 {
		t.Errorf("error %d, %d bytes", got.ErrorCode, len(got.RecordBatches))
	}
}

// lockedBuffer takes the log of a running node.
type lockedBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.Buffer.String()
}

func TestTrialLogsAndRefusesNothing(t *testing.T) {
	var log lockedBuffer
	f := newFleet(t, 1, func(_ int32, c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
	topic := f.topic("t", 1)
	f.set(config.AuthorizerMode, config.AuthorizerTrial)
	c := f.nodes[1].dial(t)
	for range 3 {
		if resp := ask[*kmsg.FetchResponse](c, 11, fetchReq(topic, 0, 0)); resp.Topics[0].Partitions[0].ErrorCode != 0 {
			t.Fatalf("%+v", resp)
		}
	}
	said := log.String()
	if strings.Count(said, "would be refused") != 1 || !strings.Contains(said, "principal=User:ANONYMOUS host=127.0.0.1 operation=Read resource=Topic name=t") {
		t.Errorf("the log says %q", said)
	}
	if resp := ask[*kmsg.MetadataResponse](c, 12, kmsg.NewPtrMetadataRequest()); len(resp.Topics) != 1 {
		t.Errorf("a list leaves out %+v", resp.Topics)
	}
}

func TestNobodyLocksThemselvesOut(t *testing.T) {
	f := newFleet(t, 1)
	c := f.nodes[1].dial(t)
	enforce := func(super string) int16 {
		req := kmsg.NewPtrIncrementalAlterConfigsRequest()
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType = kmsg.ConfigResourceTypeBroker
		for name, value := range map[string]string{config.AuthorizerMode: config.AuthorizerEnforce, config.SuperUsers: super} {
			r.Configs = append(r.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value})
		}
		req.Resources = append(req.Resources, r)
		return ask[*kmsg.IncrementalAlterConfigsResponse](c, 1, req).Resources[0].ErrorCode
	}
	if got := enforce("User:admin"); got != kerr.InvalidRequest.Code {
		t.Errorf("by somebody who would be locked out: %d", got)
	}
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	f.allow("ANONYMOUS", auth.All, auth.Cluster, auth.ClusterName)
	if got := enforce("User:ANONYMOUS"); got != kerr.ClusterAuthorizationFailed.Code {
		t.Errorf("by somebody who is no super user: %d", got)
	}
}

// A real client with the permissions that the manual names can produce and consume, and is told
// what it lacks.
func TestRealClientWithFewPermissions(t *testing.T) {
	f := newFleet(t, 1)
	f.topic("orders", 1)
	f.addUser("app", "x")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	c := f.nodes[1].saslClient(t, scram.Auth{User: "app", Pass: "x"}.AsSha256Mechanism())
	produce := func() error {
		return c.ProduceSync(bounded(t), &kgo.Record{Topic: "orders", Value: []byte("x")}).FirstErr()
	}
	if err := produce(); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("without permission: %v", err)
	}
	f.allow("app", auth.Write, auth.Topic, "orders")
	poll.Until(t, time.Minute, "the client may produce", func() bool { return produce() == nil })
}

func BenchmarkPermissionOfAConnection(b *testing.B) {
	var acls []auth.ACL
	for i := range 10_000 {
		acls = append(acls, auth.ACL{
			Resource:  auth.Resource{Type: auth.Topic, Name: fmt.Sprint("topic-", i), Pattern: auth.Literal},
			Principal: "User:a", Host: auth.Wildcard, Operation: auth.Write, Permission: auth.Allow,
		})
	}
	f := newDryFleet(b, 1)
	f.editImage(func(img *metadata.Image) {
		img.ACLs = img.ACLs.With(acls, nil)
		img.BrokerConfigs = map[int32]map[string]string{-1: {config.AuthorizerMode: config.AuthorizerEnforce}}
	})
	br := f.nodes[1].b
	for _, policy := range []*auth.Policy{nil, br.guard.Policy()} {
		rc := &request.Context{Subject: access.Subject{Who: access.NewCaller(auth.User("a").Alone(), "127.0.0.1"), Policy: policy}}
		b.Run(fmt.Sprint("enforced=", policy != nil), func(b *testing.B) {
			for b.Loop() {
				if !br.guard.May(rc.Subject, auth.Write, auth.Topic, "topic-77") {
					b.Fatal("refused")
				}
			}
		})
	}
}

// The log of refusals has the same fields for requests and for logins, and names the rule.
func TestRefusalsAndGrantsAreLogged(t *testing.T) {
	var log lockedBuffer
	f := newFleet(t, 1, func(_ int32, c *Config) {
		c.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})
	topic := f.topic("orders", 1)
	f.addUser("alice", "x")
	f.set(config.SASLMechanisms, "PLAIN,SCRAM-SHA-256")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	f.allow("alice", auth.Read, auth.Topic, "ord")
	c := f.nodes[1].dial(t, "sasl")
	c.loginPlain("alice", "x")
	ask[*kmsg.FetchResponse](c, 11, fetchReq(topic, 0, 0))
	ask[*kmsg.ProduceResponse](c, 9, produceReq(topic, 0, batch(t, "x", 1), 1))
	c = f.nodes[1].dial(t, "sasl")
	c.loginPlain("alice", "guess")
	c.closed()
	if err := f.nodes[1].saslClient(t,
		scram.Auth{User: "bob", Pass: "guess"}.AsSha256Mechanism()).Ping(bounded(t)); !errors.Is(err, kerr.SaslAuthenticationFailed) {
		t.Fatal(err)
	}
	c = f.nodes[1].dial(t, "sasl")
	c.handshake(1, "GSSAPI")
	c.closed()
	for _, want := range []string{
		`level=DEBUG msg="a request was allowed" principal=User:alice host=127.0.0.1 ` +
			`operation=Read resource=Topic name=orders reason="Allow User:alice to Read on Topic ord*"`,
		`level=WARN msg="a request was refused" principal=User:alice host=127.0.0.1 operation=Write resource=Topic name=orders reason="no ACL allows it"`,
		`level=WARN msg="a login was refused" principal=User:alice host=127.0.0.1 operation=Login resource=Listener name=sasl reason="PLAIN: invalid credentials"`,
		`level=WARN msg="a login was refused" principal=User:bob host=127.0.0.1 ` +
			`operation=Login resource=Listener name=sasl reason="SCRAM-SHA-256: invalid credentials"`,
		`level=WARN msg="a login was refused" principal="" host=127.0.0.1 operation=Login resource=Listener name=sasl reason="the client wants the mechanism`,
	} {
		poll.Until(t, time.Minute, want, func() bool { return strings.Contains(log.String(), want) })
	}
	if strings.Contains(log.String(), "guess") {
		t.Error("a password is in the log")
	}
}

// As in Kafka, Describe on the cluster shows all moves. The other partitions belong to their topic.
func TestReplicasOfAHiddenTopicAreNotListed(t *testing.T) {
	f := newFleet(t, 2)
	f.addUser("alice", "x")
	f.set(config.SASLMechanisms, "PLAIN")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	f.allow("alice", auth.Describe, auth.Cluster, auth.ClusterName)
	f.allow("alice", auth.Describe, auth.Topic, "open")
	req := kmsg.NewPtrListPartitionReassignmentsRequest()
	req.UnknownTags.Set(adminapi.AllPartitionsTag, nil)
	for _, name := range []string{"open", "secret"} {
		f.topic(name, 1)
		req.Topics = append(req.Topics, kmsg.ListPartitionReassignmentsRequestTopic{Topic: name, Partitions: []int32{0}})
	}
	c := f.nodes[1].dial(t, "sasl")
	c.loginPlain("alice", "x")
	got := ask[*kmsg.ListPartitionReassignmentsResponse](c, 0, req)
	if len(got.Topics) != 1 || got.Topics[0].Topic != "open" {
		t.Errorf("listed: %+v", got)
	}
}
