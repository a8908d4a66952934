package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

const adminsPlaceholder = "${env:ADMINS}"

// resolveSuperUser makes the user rescue a super user of one node, through a config provider.
func (f *fleet) resolveSuperUser(node int32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.nodes[node].static = map[string]string{config.SuperUsers: "User:rescue"}
	f.nodes[node].placeholders = map[string]string{config.SuperUsers: adminsPlaceholder}
}

func TestASuperUserBehindAnotherNodesPlaceholderIsProtected(t *testing.T) {
	f, login := governed(t, 2, "root", "operator")
	f.allow("operator", auth.Alter, auth.Cluster, auth.ClusterName)
	f.resolveSuperUser(2)

	if got := login("operator").setPassword("rescue"); got != kerr.ClusterAuthorizationFailed.Code {
		t.Errorf("an operator sets the password of a super user: error %d", got)
	}
}

func TestAForwardedClientSeesThePlaceholderOfTheSuperUsers(t *testing.T) {
	f := newFleet(t, 2)
	f.resolveSuperUser(1)

	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1", ConfigNames: []string{config.SuperUsers}},
	}
	for id, n := range f.nodes {
		configs := ask[*kmsg.DescribeConfigsResponse](n.dial(t, "one"), 4, req).Resources[0].Configs
		if len(configs) != 1 || configs[0].Value == nil || *configs[0].Value != adminsPlaceholder {
			t.Errorf("through node %d: %+v", id, configs)
		}
	}
}
