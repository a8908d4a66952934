package tokengroups

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// attempt is one client's attempt to use the topic pay through one node. Its methods say whether that was allowed, and
// fail the test for any outcome but success and denial.
type attempt struct {
	*cluster
	t      *testing.T
	at     member
	bearer string
}

// Every way is tried through each node, so that one of the attempts is forwarded to the leader or the coordinator.
func TestGroupsAllowAndDenyOnEveryWayIn(t *testing.T) {
	long.Test(t)
	c := start(t, 2)
	setup := attempt{c, t, c.nodes[0], c.token("root", "admins")}
	if !setup.register("pay", "") || !setup.register("open", "pay") {
		t.Fatal("a super user may not register schemas")
	}
	people := []struct {
		who, token         string
		allowed, byOwnName bool
	}{
		{"ann in payments", c.token("ann", among(200, "payments")...), true, false},
		{"ann in payments and contractors", c.token("ann", among(200, "payments", "contractors")...), false, false},
		{"ann in 1,000 groups", c.token("ann", among(1000, "payments")...), true, false},
		{"ann without groups", c.token("ann"), false, false},
		{"ann in admins and contractors", c.token("ann", "admins", "contractors"), true, false},
		{"ann in Payments", c.token("ann", "Payments"), false, false},
		{"the user payments", c.token("payments"), false, false},
		{"bob in other groups", c.token("bob", among(1000)...), true, true},
		{"bob in contractors", c.token("bob", "contractors"), false, false},
	}
	for _, way := range []struct {
		name         string
		needsOwnName bool
		try          func(attempt) bool
	}{
		{"produce", false, func(a attempt) bool { return a.produce(a.at.KafkaAddr()) }},
		{"produce behind one address", false, func(a attempt) bool { return a.produce(a.at.proxyMode) }},
		{"fetch", false, attempt.fetch},
		{"pattern", false, func(a attempt) bool { return a.subscribe(a.at.KafkaAddr()) }},
		{"pattern behind one address", false, func(a attempt) bool { return a.subscribe(a.at.proxyMode) }},
		{"registry", false, func(a attempt) bool {
			return a.http("GET", a.at.RegistryAddr()+"/subjects/pay-value/versions/1", "", "record")
		}},
		{"indirect import at the registry's leader", false, func(a attempt) bool { return a.register("open"+a.newName(), "open") }},
		{"HTTP write", false, func(a attempt) bool { return a.http("POST", a.at.HTTPAddr()+"/topics/pay/records", "x", "offset") }},
		{"HTTP read", false, func(a attempt) bool {
			return a.http("GET", a.at.HTTPAddr()+"/topics/pay/records?from=start", "", "first-payment")
		}},
		{"HTTP schema", false, func(a attempt) bool {
			return a.http("POST", a.at.HTTPAddr()+"/topics/open/records?subject=pay-value", `{"f":1}`, "offset")
		}},
		{"console", false, func(a attempt) bool {
			return a.http("GET", a.at.AdminAddr()+"/record/value?name=pay&partition=0&offset=0", "", "first-payment")
		}},
		{"director of dead letters", true, func(a attempt) bool {
			group := a.newName()
			return a.configure(group, config.DeadLetterTopic, "open") && a.deadLettersFlow(group)
		}},
		{"copier of dead letters", true, func(a attempt) bool {
			group := a.newName()
			director := attempt{c, a.t, a.at, c.token("bob")}
			return a.configure(group, config.DeadLetterCopy, "true") && director.configure(group, config.DeadLetterTopic, "open") && a.deadLettersFlow(group)
		}},
		{"dead-letter topic", true, func(a attempt) bool { return a.configure(a.newName(), config.DeadLetterTopic, "pay") }},
	} {
		t.Run(way.name, func(t *testing.T) {
			for _, n := range c.nodes {
				for _, p := range people {
					want := p.allowed && (p.byOwnName || !way.needsOwnName)
					if got := way.try(attempt{c, t, n, p.token}); got != want {
						t.Errorf("%s at node %d: allowed is %v", p.who, n.ID(), got)
					}
				}
			}
		})
	}
}

func (a attempt) allowed(err error) bool {
	a.t.Helper()
	if !errors.Is(err, kerr.TopicAuthorizationFailed) {
		check(a.t, err)
	}
	return err == nil
}

func (a attempt) produce(addr string) bool {
	return a.allowed(connect(a.t, addr, a.bearer).ProduceSync(a.t.Context(), &kgo.Record{Topic: "pay"}).FirstErr())
}

func (a attempt) fetch() bool {
	batch, err := dial(a.t, a.at.proxyMode, a.bearer).fetch(0)
	return a.allowed(err) && strings.Contains(batch, "first-payment")
}

// subscribe joins a consumer group with a pattern for the topics open and pay.
func (a attempt) subscribe(addr string) (both bool) {
	cl := connect(a.t, addr, a.bearer)
	req := kmsg.ConsumerGroupHeartbeatRequest{
		Group: a.newName(), MemberID: "m", RebalanceTimeoutMillis: 60_000,
		SubscribedTopicRegex: new("open|pay"), Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
	poll.NoError(a.t, bound, func() error {
		resp, err := req.RequestWith(a.t.Context(), cl)
		if err != nil {
			return err
		}
		req.MemberEpoch = resp.MemberEpoch
		if resp.Assignment == nil || len(resp.Assignment.Topics) == 0 {
			return fmt.Errorf("no assignment: %+v", resp)
		}
		both = len(resp.Assignment.Topics) == 2
		return nil
	})
	return both
}

// http makes a request, whose response must contain want if it is allowed.
func (a attempt) http(method, target, body, want string) bool {
	a.t.Helper()
	status, text, err := a.send(method, target, "application/json", a.bearer, body)
	check(a.t, err)
	if status != http.StatusForbidden && (status != http.StatusOK || !strings.Contains(text, want)) {
		a.t.Fatalf("%s %s: %d %.300s", method, target, status, text)
	}
	return status == http.StatusOK
}

// register registers a schema for a topic's values. It imports that of another topic, unless imported is empty.
func (a attempt) register(topic, imported string) bool {
	field, references := "int", ""
	if imported != "" {
		field = imported
		references = fmt.Sprintf(`{"name":%q,"subject":"%[1]s-value","version":1}`, imported)
	}
	schema := fmt.Sprintf(`{"type":"record","name":%q,"fields":[{"name":"f","type":%q}]}`, topic, field)
	return a.http("POST", a.at.RegistryAddr()+"/subjects/"+topic+"-value/versions", fmt.Sprintf(`{"schema":%q,"references":[%s]}`, schema, references), "id")
}

// configure sets a config of a share group.
func (a attempt) configure(group, name, value string) bool {
	resp, err := dial(a.t, a.at.KafkaAddr(), a.bearer).ask(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}})
	check(a.t, err)
	return a.allowed(kerr.ErrorForCode(resp.(*kmsg.IncrementalAlterConfigsResponse).Resources[0].ErrorCode))
}

// deadLettersFlow asks for the decision that precedes each dead-letter write of a group for the topic pay.
func (a attempt) deadLettersFlow(group string) bool {
	req := kmsg.NewPtrDescribeClusterRequest()
	adminapi.Put(&req.UnknownTags, adminapi.DeadLetterTag, adminapi.DeadLetterQuery{Jobs: map[string][]string{group: {"pay"}}})
	resp, err := req.RequestWith(a.t.Context(), a.root.Broker(int(a.at.ID())))
	check(a.t, err)
	status, err := adminapi.Get[adminapi.DeadLetterStatus](&resp.UnknownTags, adminapi.DeadLetterTag)
	check(a.t, err)
	why := status.Refused[group]["pay"]
	if why != "" && !strings.Contains(why, "lacks the permission Read") {
		a.t.Fatal(why)
	}
	return why == ""
}
