package controller

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

func passwordChange(action auth.PasswordAction, password string) auth.PasswordChange {
	c := auth.PasswordChange{User: "a", Action: action, Credentials: map[auth.Mechanism]*auth.Credential{}}
	for _, m := range []auth.Mechanism{auth.SCRAM256, auth.SCRAM512} {
		c.Credentials[m] = auth.FromSalted(m, []byte("salt"), []byte(password), auth.MinIterations)
	}
	return c
}

func atCredentialsVersion(c *Config) { c.Version = transport.CredentialsVersion }

func TestOnlyARotationIsStoredAndPreventsADowngrade(t *testing.T) {
	fc := newFakeCluster(t, testImage(1), 1, atCredentialsVersion)
	c := fc.ctl(1)
	ctx := testContext(t)

	wantErr(t, "a new user", c.ChangePassword(ctx, passwordChange(auth.ReplacePassword, "first"), false).Err, nil)
	wantErr(t, "the same password", c.ChangePassword(ctx, passwordChange(auth.RotatePassword, "first"), false).Err, ErrInvalidRequest)
	if got := c.machine.Image().MinVersion; got != transport.MinProtocolVersion {
		t.Errorf("without a rotation the cluster needs version %d", got)
	}

	rotate := passwordChange(auth.RotatePassword, "second")
	rotate.Until = time.Date(2999, 1, 1, 0, 0, 0, 0, time.UTC)
	wantErr(t, "a rotation", c.ChangePassword(ctx, rotate, false).Err, nil)
	wantErr(t, "the rotation again", c.ChangePassword(ctx, rotate, false).Err, nil)
	wantErr(t, "Kafka's API", c.ChangeUsers(ctx, []auth.UserChange{user("a", credential("third"))})[0].Err, ErrInvalidRequest)
	for _, password := range []string{"first", "second"} { // Strimzi keeps its salt until it restarts.
		wantErr(t, "the same credential again", c.ChangeUsers(ctx, []auth.UserChange{user("a", credential(password))})[0].Err, nil)
	}
	wantErr(t, "another user", c.ChangeUsers(ctx, []auth.UserChange{user("b", credential("x"))})[0].Err, nil)

	img, err := DecodeImage(fc.encodedAll(t))
	wantErr(t, "decoding", err, nil)
	users := img.Users.AsOf(time.Now())
	until, running := users.Rotation("a")
	if !running || !until.Equal(rotate.Until) || !users.HasStoredKey("a", auth.SCRAM256, credential("first").StoredKey) {
		t.Errorf("the decoded image has the rotation %t until %v", running, until)
	}
	if img.MinVersion != transport.CredentialsVersion {
		t.Errorf("with a rotation the cluster needs version %d", img.MinVersion)
	}
}

// A node may have checked a thief's proof just before an administrator replaced the password.
func TestAProofOfAReplacedPasswordChangesNothing(t *testing.T) {
	c := newFakeCluster(t, testImage(1), 1, atCredentialsVersion).ctl(1)
	ctx := testContext(t)
	wantErr(t, "a new user", c.ChangePassword(ctx, passwordChange(auth.ReplacePassword, "leaked"), false).Err, nil)

	stolen := passwordChange(auth.ReplacePassword, "thief's")
	stolen.ProvenKey = c.machine.Image().Users.StoredKey("a")
	wantErr(t, "a dry run", c.ChangePassword(ctx, stolen, true).Err, nil)
	wantErr(t, "the replacement", c.ChangePassword(ctx, passwordChange(auth.ReplacePassword, "new"), false).Err, nil)
	wantErr(t, "the late change", c.ChangePassword(ctx, stolen, false).Err, ErrInvalidRequest)
}

// The other nodes have last registered with an older release.
func TestPasswordChangesWaitForOlderNodes(t *testing.T) {
	c := newFakeCluster(t, testImage(3), 1, atCredentialsVersion).ctl(1)
	wantErr(t, "a new user", c.ChangePassword(testContext(t), passwordChange(auth.ReplacePassword, "x"), false).Err, ErrOlderNode)
}
