package tokengroups

import (
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestRelayedRequestsKeepTheGroupsOfTheirClient(t *testing.T) {
	long.Test(t)
	c := start(t, 2)
	acls := kadm.NewACLs().Allow("Group:payments").Clusters().Operations(kadm.OpDescribe).ResourcePatternType(kadm.ACLPatternLiteral)
	_, err := kadm.NewClient(c.root).CreateACLs(t.Context(), acls)
	check(t, err)

	reveal := func(token string) *client.Cluster {
		s := &client.Cluster{Client: connect(t, c.nodes[0].proxyMode, token)}
		check(t, s.RevealNodes(t.Context(), diagnose.SingleEndpoint(t.Context(), s), new(net.Dialer).DialContext))
		t.Cleanup(s.Client.Close)
		return s
	}
	seesAll := func(token string) bool {
		nodes, err := diagnose.Nodes(t.Context(), reveal(token))
		check(t, err)
		return len(nodes) == len(c.nodes)
	}
	poll.Until(t, bound, "the ACL applies", func() bool { return seesAll(c.token("ann", "payments")) })
	if seesAll(c.token("bob")) {
		t.Error("a user who may not describe the cluster sees its nodes")
	}

	for token, want := range map[string]error{
		c.token("ann", "payments"):                nil,
		c.token("ann", "payments", "contractors"): kerr.TopicAuthorizationFailed,
	} {
		s := reveal(token)
		for _, n := range c.nodes {
			req := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("pay")}}}
			resp, err := req.RequestWith(t.Context(), s.Client.Broker(int(n.ID())))
			check(t, err)
			if got := kerr.ErrorForCode(resp.Topics[0].ErrorCode); got != want {
				t.Errorf("node %d responds with %v, want %v", n.ID(), got, want)
			}
		}
	}
}
