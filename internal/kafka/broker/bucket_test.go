package broker

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

type countedCommands struct{ atomic.Int32 }

func (*countedCommands) Status(context.Context, adminapi.BucketQuery) adminapi.BucketStatus {
	return adminapi.BucketStatus{}
}

func (c *countedCommands) Execute(context.Context, adminapi.BucketCommand) error {
	c.Add(1)
	return nil
}

func (*countedCommands) PreviewRestore(context.Context, adminapi.BucketCommand) ([]adminapi.Expiry, error) {
	return []adminapi.Expiry{{Topic: "t"}}, nil
}

func TestBackupsNeedPermissionsOnTheCluster(t *testing.T) {
	var commands countedCommands
	f := newFleet(t, 1, func(_ int32, c *Config) { c.Backups = &commands })
	f.addUser("alice", "x")
	f.set(config.SASLMechanisms, "PLAIN")
	f.set(config.AuthorizerMode, config.AuthorizerEnforce)
	c := f.nodes[1].dial(t, "sasl")
	c.loginPlain("alice", "x")
	status, command := kmsg.NewPtrDescribeClusterRequest(), kmsg.NewPtrIncrementalAlterConfigsRequest()
	status.UnknownTags.Set(adminapi.BucketTag, nil)
	command.UnknownTags.Set(adminapi.BucketTag, []byte("{}"))
	preview := kmsg.NewPtrIncrementalAlterConfigsRequest()
	preview.ValidateOnly = true
	adminapi.Put(&preview.UnknownTags, adminapi.BucketTag, adminapi.BucketCommand{Restore: "t"})
	for _, op := range []auth.Operation{auth.AlterConfigs, auth.Describe, auth.Alter} {
		f.allow("alice", op, auth.Cluster, auth.ClusterName)
		resp := ask[*kmsg.IncrementalAlterConfigsResponse](c, 1, preview)
		result, err := adminapi.Get[adminapi.BucketResult](&resp.UnknownTags, adminapi.BucketTag)
		if err != nil || (len(result.Expiring) > 0) != (op == auth.Alter) || commands.Load() > 0 {
			t.Errorf("with %v: the preview is %+v, %v; commands executed: %d", op, result, err, commands.Load())
		}
		sees := ask[*kmsg.DescribeClusterResponse](c, 1, status).UnknownTags.Len() > 0
		ask[*kmsg.IncrementalAlterConfigsResponse](c, 1, command)
		if sees != (op != auth.AlterConfigs) || (commands.Load() > 0) != (op == auth.Alter) {
			t.Errorf("with %v: the status is shown: %t, commands executed: %d", op, sees, commands.Load())
		}
	}
}
