package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// governed returns a fleet that enforces ACLs, and a function that logs a user in at node 1. The
// users' passwords are x.
func governed(t *testing.T, nodes int, users ...string) (*fleet, func(user string) *client) {
	t.Helper()
	f := newFleet(t, nodes)
	for _, u := range users {
		f.addUser(u, "x")
	}
	f.set(config.SASLMechanisms, "PLAIN")
	f.set(config.SuperUsers, "User:root")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	return f, func(user string) *client {
		c := f.nodes[1].dial(t, "sasl")
		c.loginPlain(user, "x")
		return c
	}
}

// setPassword has a client set the password of a user, and returns the answer's error code.
func (c *client) setPassword(user string) int16 {
	c.t.Helper()
	req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
	u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
	u.Name, u.Mechanism, u.Iterations, u.Salt, u.SaltedPassword = user, int8(auth.SCRAM256), auth.MinIterations, []byte("salt"), make([]byte, 32)
	req.Upsertions = append(req.Upsertions, u)
	return ask[*kmsg.AlterUserSCRAMCredentialsResponse](c, 0, req).Results[0].ErrorCode
}

// A user who may change other users could otherwise set the administrator's password and log in as
// the administrator. The same rule protects a super user that only another node was started with,
// and one that does not exist as a user.
func TestOnlySuperUsersChangeSuperUsers(t *testing.T) {
	f, login := governed(t, 2, "root", "operator", "billing")
	f.allow("operator", auth.Alter, auth.Cluster, auth.ClusterName)
	f.editImage(func(img *metadata.Image) {
		img.BrokerConfigs = map[int32]map[string]string{-1: img.BrokerConfigs[-1], 2: {config.SuperUsers: "User:rescue"}}
	})
	operator, root := login("operator"), login("root")
	for user, want := range map[string]int16{
		"billing": 0, "new": 0, "root": kerr.ClusterAuthorizationFailed.Code,
		"rescue": kerr.ClusterAuthorizationFailed.Code,
	} {
		if got := operator.setPassword(user); got != want {
			t.Errorf("an operator sets the password of %s: error %d", user, got)
		}
		if got := root.setPassword(user); got != 0 {
			t.Errorf("a super user sets the password of %s: error %d", user, got)
		}
	}
}

// Kafka's API has no proof of the present password. A thief could use it to undo the replacement of a leaked one.
func TestKafkasAPIChangesNoOwnPasswordWithoutAPermission(t *testing.T) {
	for _, mode := range []string{config.AuthorizerOff, config.AuthorizerTrial, config.AuthorizerEnforce} {
		f, login := governed(t, 1, "root", "billing")
		f.set(config.AuthorizerMode, mode)
		if got := login("billing").setPassword("billing"); got != kerr.ClusterAuthorizationFailed.Code {
			t.Errorf("%s: error %d", mode, got)
		}
	}
}

// allow.everyone.if.no.acl.found opens resources, but does not allow changes of users and ACLs.
func TestNobodyChangesUsersOrACLsForLackOfARule(t *testing.T) {
	f, login := governed(t, 1, "root", "stranger", "operator")
	f.set(config.AllowWithoutACL, "true")
	c := login("stranger")
	createACL := func(c *client) int16 {
		req := kmsg.NewPtrCreateACLsRequest()
		req.Creations = []kmsg.CreateACLsRequestCreation{
			{ResourceType: 4, ResourceName: auth.ClusterName, ResourcePatternType: 3, Principal: "User:operator",
				Host: "*", Operation: 7, PermissionType: 3},
		}
		return ask[*kmsg.CreateACLsResponse](c, 3, req).Results[0].ErrorCode
	}
	deleteACLs := func(c *client) int16 {
		req := kmsg.NewPtrDeleteACLsRequest()
		req.Filters = []kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}}
		return ask[*kmsg.DeleteACLsResponse](c, 3, req).Results[0].ErrorCode
	}
	for name, got := range map[string]int16{"a user": c.setPassword("new"), "an ACL": createACL(c), "all ACLs": deleteACLs(c)} {
		if got != kerr.ClusterAuthorizationFailed.Code {
			t.Errorf("a stranger changes %s: error %d", name, got)
		}
	}
	if got := createACL(login("root")); got != 0 {
		t.Fatalf("a super user creates an ACL: error %d", got)
	}
	if got := login("operator").setPassword("new"); got != 0 {
		t.Errorf("an operator with an ACL creates a user: error %d", got)
	}
}

// A fetch that waits for records must not get those that are written after its user was deleted,
// whether ACLs are enforced or not, and whether the user has logged in on a listener or to the
// console.
func TestAWaitingFetchOfADeletedUserGetsNothing(t *testing.T) {
	for _, mode := range []string{config.AuthorizerOff, config.AuthorizerEnforce} {
		for _, console := range []bool{false, true} {
			f, login := governed(t, 1, "alice")
			f.set(config.AuthorizerMode, mode)
			f.set(config.SuperUsers, "User:alice;User:ANONYMOUS")
			topic := f.topic("t", 1)
			p, req, answers := f.part("t", 0), fetchReq(topic, 60_000, 0), make(chan *kmsg.FetchResponse, 1)
			if console {
				go func() { answers <- askConsole(t, f.nodes[1].b, 1, "alice", 11, req).(*kmsg.FetchResponse) }()
			} else {
				c := login("alice")
				corr := c.send(11, req)
				go func() { answers <- recv[*kmsg.FetchResponse](c, corr, req) }()
			}
			poll.Until(t, time.Minute, "the fetch waits", func() bool {
				return p.watchers.Len() > 0
			})
			f.editImage(func(img *metadata.Image) {
				img.Users = img.Users.With(nil, auth.UserChange{User: "alice", Mechanism: auth.SCRAM256}, auth.UserChange{User: "alice", Mechanism: auth.SCRAM512})
			})
			if resp := ask[*kmsg.ProduceResponse](f.nodes[1].dial(t), 9, produceReq(topic, 0, batch(t, "secret", 1), 1)); resp.Topics[0].Partitions[0].ErrorCode != 0 {
				t.Fatalf("%+v", resp)
			}
			if got := (<-answers).Topics[0].Partitions[0]; got.ErrorCode != kerr.TopicAuthorizationFailed.Code || len(got.RecordBatches) > 0 {
				t.Errorf("%s, console %v: error %d, %d bytes", mode, console, got.ErrorCode, len(got.RecordBatches))
			}
		}
	}
}

// askConsole makes a request to a node for a user who has logged in to the console of b.
func askConsole(t *testing.T, b *Broker, node int32, user string, version int16, req kmsg.Request) kmsg.Response {
	req.SetVersion(version)
	frame := kmsg.NewRequestFormatter().AppendRequest(nil, req, 7)
	resp := req.ResponseKind()
	answer, err := b.AnswerConsole(t.Context(), node, auth.Connection{User: user}, frame[4:])
	if err == nil {
		answer = answer[4:]
		if resp.IsFlexible() && req.Key() != int16(kmsg.ApiVersions) {
			answer = answer[1:] // the tags of the header
		}
		err = resp.ReadFrom(answer)
	}
	if err != nil {
		t.Error(err)
	}
	return resp
}

// A client that opens a connection for each request waits as it would on one connection.
func TestNewConnectionsDoNotEscapeTheProduceQuota(t *testing.T) {
	f, clk := quotaFleet(t, map[quota.Kind]float64{quota.ProduceRate: 1000})
	topic := f.topic("t", 1)
	records := batch(t, strings.Repeat("x", 10_500), 1)
	resp := ask[*kmsg.ProduceResponse](f.nodes[1].dial(t), 9, produceReq(topic, 0, records, 1))
	for range 3 {
		c, req := f.nodes[1].dial(t), produceReq(topic, 0, records, 1)
		req.TimeoutMillis = 30_000
		corr := c.send(9, req)
		poll.Until(t, time.Minute, "the request waits", func() bool { return clk.Pending() > 0 })
		at, _ := clk.NextDeadline()
		if wait, told := at.Sub(clk.Now()), time.Duration(resp.ThrottleMillis)*time.Millisecond; (wait - told).Abs() > time.Millisecond {
			t.Errorf("a new connection waits for %s, and the one before was told %s", wait, told)
		}
		clk.RunUntil(at)
		if resp = recv[*kmsg.ProduceResponse](c, corr, req); firstProduced(resp).ErrorCode != 0 {
			t.Errorf("after the wait: %+v", resp)
		}
	}
}
