package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

func TestARefusalSaysInAFieldWhetherAnACLHelps(t *testing.T) {
	f := newFleet(t, 1)
	f.addUser("alice", "x")
	f.set(config.SASLMechanisms, "PLAIN")
	f.set(config.SuperUsers, "User:root")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	c := f.nodes[1].dial(t, "sasl")
	c.loginPlain("alice", "x")
	configs := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: config.SuperUsers, Value: new("User:alice")}},
	}}}
	users := &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "root", Mechanism: 1}}}
	expect := func(want string) {
		t.Helper()
		got := ""
		note := func(_ uint32, text []byte) { got += string(text) + " " }
		ask[*kmsg.IncrementalAlterConfigsResponse](c, 1, configs).Resources[0].UnknownTags.Each(note)
		ask[*kmsg.AlterUserSCRAMCredentialsResponse](c, 0, users).Results[0].UnknownTags.Each(note)
		if got != want {
			t.Errorf("the fields are %q, want %q", got, want)
		}
	}
	expect("") // Kafka's clients do not ask.
	configs.Resources[0].UnknownTags.Set(adminapi.SuperOnlyTag, nil)
	users.UnknownTags.Set(adminapi.SuperOnlyTag, nil)
	expect("false false ")
	f.allow("alice", auth.Alter, auth.Cluster, auth.ClusterName)
	f.allow("alice", auth.AlterConfigs, auth.Cluster, auth.ClusterName)
	expect("true true ")
}
