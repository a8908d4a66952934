package broker

import (
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/cluster/metadata/metadatatest"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// A request waits behind the earlier ones of its connection, and a JoinGroup can take as long as
// its client likes. The permissions at the end of that wait count.
func TestAQueuedRequestLosesItsPermission(t *testing.T) {
	for name, test := range map[string]struct {
		mode      string // when the request arrives
		meanwhile func(*metadata.Image)
		created   bool
	}{
		"nothing changes":    {config.AuthorizerEnforce, func(*metadata.Image) {}, true},
		"the ACL is deleted": {config.AuthorizerEnforce, func(img *metadata.Image) { img.ACLs = nil }, false},
		"the trial ends":     {config.AuthorizerTrial, func(img *metadata.Image) { img.ACLs = nil }, false},
		"the user is deleted": {config.AuthorizerEnforce, func(img *metadata.Image) {
			img.Users = img.Users.With(nil, auth.UserChange{User: "operator", Mechanism: auth.SCRAM256}, auth.UserChange{User: "operator", Mechanism: auth.SCRAM512})
		}, false},
		"the user is created again": {config.AuthorizerEnforce, func(img *metadata.Image) {
			again := auth.UserChange{User: "operator", Mechanism: auth.SCRAM256, Credential: img.Users.Credential("operator", auth.SCRAM256)}
			img.Users = img.Users.With(nil, auth.UserChange{User: "operator", Mechanism: auth.SCRAM256},
				auth.UserChange{User: "operator", Mechanism: auth.SCRAM512}).With(nil, again)
		}, false},
	} {
		f := newDryFleet(t, 1)
		f.addUser("operator", "x")
		f.allow("operator", auth.Alter, auth.Cluster, auth.ClusterName)
		f.set(config.AuthorizerMode, test.mode)
		req := kmsg.NewPtrAlterUserSCRAMCredentialsRequest()
		u := kmsg.NewAlterUserSCRAMCredentialsRequestUpsertion()
		u.Name, u.Mechanism, u.Iterations, u.Salt, u.SaltedPassword = "new", int8(auth.SCRAM256), auth.MinIterations, []byte("salt"), make([]byte, 32)
		req.Upsertions = append(req.Upsertions, u)
		_, begin, _, _ := f.nodes[1].b.Connect(auth.Connection{User: "operator"})
		const sizeKeyVersionCorrelation = 12
		finish, _, err := begin(t.Context(), req.Key(), 0, kmsg.NewRequestFormatter().AppendRequest(nil, req, 7)[sizeKeyVersionCorrelation:])
		if err != nil {
			t.Fatal(err)
		}
		f.editImage(test.meanwhile)
		f.set(config.AuthorizerMode, config.AuthorizerEnforce)
		_, _, err = finish(t.Context())
		if got := f.nodes[1].Image().Users.Has("new"); got != test.created {
			t.Errorf("%s: the request has created a user: %v (error %v)", name, got, err)
		}
	}
}

// A client that is no super user may repeat the authorization configs that its node knows. A super
// user may change them before the controller gets that request, and the change must last.
func TestOnlySuperUsersUndoChangesOfSuperUsers(t *testing.T) {
	known := map[string]string{
		config.AuthorizerMode: config.AuthorizerEnforce, config.SuperUsers: "User:root;User:former", config.AllowWithoutACL: "true",
		"log.retention.ms": "60000",
	}
	latest := maps.Clone(known)
	latest[config.SuperUsers], latest[config.AllowWithoutACL] = "User:root", "false"
	operator := auth.ACL{
		Resource:  auth.Resource{Type: auth.Cluster, Name: auth.ClusterName, Pattern: auth.Literal},
		Principal: "User:operator", Host: auth.Wildcard, Operation: auth.AlterConfigs, Permission: auth.Allow,
	}
	for _, replace := range []bool{false, true} {
		c := newAdminCluster()
		c.edit(func(img *metadata.Image) {
			img.BrokerConfigs[-1] = known
			img.ACLs = img.ACLs.With([]auth.ACL{operator}, nil)
		})
		b := c.broker(t)
		a := alteration{kind: kmsg.ConfigResourceTypeBroker, replace: replace}
		a.edits = []config.Op{{Kind: config.OpSet, Name: config.SASLMechanisms, Value: kmsg.StringPtr("PLAIN")}}
		for _, name := range []string{config.AuthorizerMode, config.SuperUsers, config.AllowWithoutACL} {
			a.edits = append(a.edits, config.Op{Kind: config.OpSet, Name: name, Value: kmsg.StringPtr(known[name])})
		}
		rc := &request.Context{Subject: access.Subject{Who: access.NewCaller(auth.User("operator").Alone(), "127.0.0.1"), Policy: b.guard.Policy()}}
		if err := b.configs.alterConfigs(t.Context(), rc, []alteration{a}, false)[0]; err != nil {
			t.Fatal(err)
		}
		asked := c.alters[0][0]
		got, err := afterChange(latest, asked)
		want := maps.Clone(latest)
		if want[config.SASLMechanisms] = "PLAIN"; replace {
			delete(want, "log.retention.ms")
		}
		if err != nil || !maps.Equal(got, want) {
			t.Errorf("replace %v: the configs become %v, want %v (error %v)", replace, got, want, err)
		}
	}
}

// afterChange returns the broker configs that the controller makes of have.
func afterChange(have map[string]string, ch controller.ConfigChange) (map[string]string, error) {
	a := alteration{replace: ch.Replace, keepOnly: ch.KeepOnly}
	return config.AlterBroker(a.base(have), ch.Ops, config.Layers{})
}

// catchingUp is a node that has an old image when it is asked first, and the latest one afterwards.
type catchingUp struct {
	*adminCluster
	old *metadata.Image
}

func (c *catchingUp) Image() *metadata.Image {
	if old := c.old; old != nil {
		c.old = nil
		return old
	}
	return c.adminCluster.Image()
}

// The node learns of a new topic and of a deleted one after it has checked a Metadata request.
func TestMetadataOnANodeThatCatchesUp(t *testing.T) {
	c := newAdminCluster()
	b := c.broker(t)
	c.edit(func(img *metadata.Image) { c.addTopic(img, "deleted", 1, 1) })
	b.env.Cluster, b.cfg.AutoCreateTopics = &catchingUp{c, c.Image()}, true
	c.edit(func(img *metadata.Image) { c.addTopic(img, "secret", 1, 1); metadatatest.Delete(img, "deleted") })
	describe := auth.ACL{
		Resource:  auth.Resource{Type: auth.Topic, Name: "deleted", Pattern: auth.Literal},
		Principal: auth.Anonymous, Host: auth.Wildcard, Operation: auth.Describe, Permission: auth.Allow,
	}
	req := &kmsg.MetadataRequest{Version: 12, AllowAutoTopicCreation: true}
	req.Topics = []kmsg.MetadataRequestTopic{{TopicID: c.Image().Topics.At("secret").ID}, {Topic: kmsg.StringPtr("deleted")}}
	policy := &auth.Policy{ACLs: (*auth.ACLs)(nil).With([]auth.ACL{describe}, nil)}
	rc := &request.Context{Key: req.Key(), Version: 12, Subject: access.Subject{Who: access.NewCaller(auth.Anonymous.Alone(), "127.0.0.1"), Policy: policy}}
	resp, err := handleMetadata(b, t.Context(), rc, req)
	if err != nil {
		t.Fatal(err)
	}
	if got := resp.(*kmsg.MetadataResponse).Topics[0]; got.ErrorCode != kerr.TopicAuthorizationFailed.Code || got.Topic != nil || len(got.Partitions) > 0 {
		t.Errorf("a topic is described without permission: %+v", got)
	}
	if created := slices.Concat(c.creates...); len(created) > 0 {
		t.Errorf("topics are created without permission: %+v", created)
	}
}

// AlterConfigs replaces all configs of a resource. Kafka has no authorization configs among those
// for all brokers, so its clients do not repeat them. Their absence must not turn ACLs off.
func TestAlterConfigsKeepsTheAccessConfigsThatItOmits(t *testing.T) {
	kept := map[string]string{config.AuthorizerMode: config.AuthorizerEnforce, config.SuperUsers: "User:root", config.AllowWithoutACL: "false"}
	latest := maps.Clone(kept)
	latest["log.retention.ms"] = "60000"
	for name, known := range map[string]map[string]string{"a current node": latest, "a node that lags": {"log.retention.ms": "60000"}} {
		for _, set := range []map[string]string{{}, {"log.retention.bytes": "1000000"}} {
			c := newAdminCluster()
			c.edit(func(img *metadata.Image) { img.BrokerConfigs[-1] = known })
			b := c.broker(t)
			a := alteration{kind: kmsg.ConfigResourceTypeBroker, replace: true}
			for name, value := range set {
				a.edits = append(a.edits, config.Op{Kind: config.OpSet, Name: name, Value: &value})
			}
			rc := &request.Context{Subject: access.Subject{Who: access.NewCaller(auth.User("root").Alone(), "127.0.0.1"), Policy: b.guard.Policy()}}
			if err := b.configs.alterConfigs(t.Context(), rc, []alteration{a}, false)[0]; err != nil {
				t.Fatal(err)
			}
			asked := c.alters[0][0]
			got, err := afterChange(latest, asked)
			want := maps.Clone(kept)
			if maps.Copy(want, set); err != nil || !maps.Equal(got, want) {
				t.Errorf("%s, %v: the configs become %v, want %v (error %v)", name, set, got, want, err)
			}
		}
	}
}

// A client that names an authorization config knows these configs. It takes access away by omitting
// the others. An omitted mode stays, because its absence would turn ACLs off.
func TestAlterConfigsThatNamesAnAccessConfigRemovesOmittedGrants(t *testing.T) {
	latest := map[string]string{config.AuthorizerMode: config.AuthorizerEnforce, config.SuperUsers: "User:root", config.AllowWithoutACL: "true"}
	older := map[string]string{config.AuthorizerMode: config.AuthorizerEnforce, config.SuperUsers: "User:root"}
	for name, known := range map[string]map[string]string{"a current node": latest, "a node that lags": older} {
		for _, set := range []map[string]string{
			{config.AuthorizerMode: config.AuthorizerEnforce, config.SuperUsers: "User:root"},
			{config.AuthorizerMode: config.AuthorizerTrial},
			{config.SuperUsers: "User:root"},
		} {
			c := newAdminCluster()
			c.edit(func(img *metadata.Image) { img.BrokerConfigs[-1] = known })
			b := c.broker(t)
			a := alteration{kind: kmsg.ConfigResourceTypeBroker, replace: true}
			for name, value := range set {
				a.edits = append(a.edits, config.Op{Kind: config.OpSet, Name: name, Value: &value})
			}
			rc := &request.Context{Subject: access.Subject{Who: access.NewCaller(auth.User("root").Alone(), "127.0.0.1"), Policy: b.guard.Policy()}}
			if err := b.configs.alterConfigs(t.Context(), rc, []alteration{a}, false)[0]; err != nil {
				t.Fatal(err)
			}
			asked := c.alters[0][0]
			got, err := afterChange(latest, asked)
			want := map[string]string{config.AuthorizerMode: config.AuthorizerEnforce}
			if maps.Copy(want, set); err != nil || !maps.Equal(got, want) {
				t.Errorf("%s, %v: the configs become %v, want %v (error %v)", name, set, got, want, err)
			}
		}
	}
}

// A config for all brokers may have been set through another node. A replacement that omits it must
// remove it, or else a retention that the operator has taken back would go on deleting records.
func TestAlterConfigsRemovesAConfigThatItsNodeHasNotHeardOf(t *testing.T) {
	c := newAdminCluster()
	b := c.broker(t)
	b.env.Cluster = lateNode{c, c.Image()}
	latest := map[string]string{"log.retention.ms": "60000"}
	c.edit(func(img *metadata.Image) { img.BrokerConfigs = map[int32]map[string]string{-1: latest} })
	a := alteration{kind: kmsg.ConfigResourceTypeBroker, replace: true}
	if err := b.configs.alterConfigs(t.Context(), &request.Context{}, []alteration{a}, false)[0]; err != nil {
		t.Fatal(err)
	}
	asked := c.alters[0][0]
	got, err := afterChange(latest, asked)
	if err != nil || len(got) != 0 {
		t.Errorf("the configs become %v, want none (error %v)", got, err)
	}
}
