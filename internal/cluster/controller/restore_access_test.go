package controller

import (
	"testing"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// An older node would reject the old password, and drop it from its image.
func TestARestoredRotationExcludesOlderNodes(t *testing.T) {
	source := newFakeCluster(t, testImage(1), 1, atCredentialsVersion)
	ctx := testContext(t)

	for _, step := range []struct {
		action auth.PasswordAction
		want   uint32
	}{{auth.ReplacePassword, transport.MinProtocolVersion}, {auth.RotatePassword, transport.CredentialsVersion}} {
		wantErr(t, "the change", source.ctl(1).ChangePassword(ctx, passwordChange(step.action, string(step.action)), false).Err, nil)

		restored := newFakeCluster(t, testImage(1), 1, atCredentialsVersion).ctl(1)
		wantErr(t, "the restore", restored.UseBucket(ctx, source.encodedAll(t)), nil)
		if got := restored.machine.Image().MinVersion; got != step.want {
			t.Errorf("after %s, the restored cluster takes nodes of version %d", step.action, got)
		}
	}
}

// The old cluster has revoked its nodes' first certificates, and those of the new nodes are as old.
func TestARestoreWaitsUntilItWouldDisconnectNoNode(t *testing.T) {
	backup := testImage(3)
	backup.Revocations = backup.Revocations.With(revocationOf("node-1"), revocationOf("node-2"))
	encoded, err := EncodeImage(backup)
	wantErr(t, "encoding", err, nil)

	for _, test := range []struct {
		revoked []int32
		want    error
	}{{[]int32{1, 2}, ErrPolicy}, {[]int32{2}, ErrPolicy}, {nil, nil}} {
		c := newFakeCluster(t, testImage(3), 1, upgraded, func(c *Config) {
			c.RevokedNodes = func(list certs.RevocationList) []int32 { return test.revoked[:min(len(list), len(test.revoked))] }
		}).ctl(1)

		wantErr(t, "the restore", c.UseBucket(testContext(t), encoded), test.want)
		if img := c.machine.Image(); img.Bucket.Restored != (test.want == nil) {
			t.Errorf("with the revoked nodes %v, the cluster has %+v", test.revoked, img.Bucket)
		}
	}
}
