package broker

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

type countedOrders struct{ atomic.Int32 }

func (*countedOrders) Status(context.Context, objformat.Query) objformat.Status {
	return objformat.Status{}
}

func (c *countedOrders) Execute(context.Context, objformat.Command) error {
	c.Add(1)
	return nil
}

func TestBackupsNeedPermissionsOnTheCluster(t *testing.T) {
	var orders countedOrders
	f := newFleet(t, 1, func(_ int32, c *Config) { c.Backups = &orders })
	f.addUser("alice", "x")
	f.set(config.SASLMechanisms, "PLAIN")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	c := f.nodes[1].dial(t, "sasl")
	c.loginPlain("alice", "x")
	status, order := kmsg.NewPtrDescribeClusterRequest(), kmsg.NewPtrIncrementalAlterConfigsRequest()
	status.UnknownTags.Set(objformat.Tag, nil)
	order.UnknownTags.Set(objformat.Tag, []byte("{}"))
	for _, op := range []auth.Operation{auth.AlterConfigs, auth.Describe, auth.Alter} {
		f.allow("alice", op, auth.Cluster, auth.ClusterName)
		sees := ask[*kmsg.DescribeClusterResponse](c, 1, status).UnknownTags.Len() > 0
		ask[*kmsg.IncrementalAlterConfigsResponse](c, 1, order)
		if sees != (op != auth.AlterConfigs) || (orders.Load() > 0) != (op == auth.Alter) {
			t.Errorf("with %v: the status is shown: %t, orders carried out: %d", op, sees, orders.Load())
		}
	}
}
