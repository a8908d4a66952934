package tokengroups

import (
	"reflect"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

func TestAClientLearnsWhoItIs(t *testing.T) {
	c := start(t, 1)
	expires := time.Now().Add(time.Hour).Truncate(time.Second).UTC()
	for token, want := range map[string]adminapi.Caller{
		c.tokenUntil(expires, "ann"):                    {Groups: []string{}, ClaimMissing: true},
		c.tokenUntil(expires, "ann", "sales", "admins"): {Groups: []string{"admins", "sales"}, Super: true},
	} {
		want.Principal = "User:ann"
		want.Method = "token"
		want.GroupsEnabled = true
		want.GroupsClaim = "groups"
		want.Expires = expires
		got, err := (&client.Cluster{Client: connect(t, c.nodes[0].KafkaAddr(), token)}).WhoAmI(t.Context())
		if err != nil || !reflect.DeepEqual(*got, want) {
			t.Errorf("%+v, %v; want %+v", got, err, want)
		}
	}
}
