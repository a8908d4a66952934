package controller

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
)

func credential(password string) *auth.Credential {
	return auth.FromSalted(auth.SCRAM256, []byte("salt"), []byte(password), auth.MinIterations)
}

func user(name string, c *auth.Credential) auth.UserChange {
	return auth.UserChange{User: name, Mechanism: auth.SCRAM256, Credential: c}
}

func readACL(topic string) auth.ACL {
	return auth.ACL{Resource: auth.Resource{Type: auth.Topic, Name: topic, Pattern: auth.Literal}, Principal: "User:a", Host: "*",
		Operation: auth.Read, Permission: auth.Allow}
}

func TestUsersAndACLsAreOnEveryNode(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 3)
	ctx := testContext(t)
	if b := fc.encodedAll(t); !bytes.HasPrefix(b, []byte(magicImage)) {
		t.Errorf("without users and ACLs the image begins with %q, which older nodes can't read", b[:4])
	}
	for _, r := range fc.ctl(2).ChangeUsers(ctx, []auth.UserChange{user("a", credential("x")), user("b", credential("y"))}) {
		wantErr(t, "a new user", r.Err, nil)
	}
	acls := []auth.ACL{readACL("t"), readACL("u"), readACL("t")}
	bad := readACL("v")
	bad.Host = "example.com"
	for i, r := range fc.ctl(3).CreateACLs(ctx, append(acls, bad)) {
		wantErr(t, "a new ACL", r.Err, []error{nil, nil, nil, ErrInvalidRequest}[i])
	}
	before := fc.encodedAll(t)
	if !bytes.HasPrefix(before, []byte(magicSecuredImage)) {
		t.Errorf("the image begins with %q, so that older nodes would drop the ACLs", before[:4])
	}
	img, err := DecodeImage(before)
	if err != nil || img.Users.Len() != 2 || img.ACLs.Len() != 2 || img.Users.Credential("b", auth.SCRAM256) == nil || len(img.Users.Secret) != 32 {
		t.Fatalf("%d users and %d ACLs, %v", img.Users.Len(), img.ACLs.Len(), err)
	}
	rs := fc.ctl(1).ChangeUsers(ctx, []auth.UserChange{user("a", nil), user("c", nil)})
	wantErr(t, "deleting a", rs[0].Err, nil)
	wantErr(t, "deleting c", rs[1].Err, ErrUnknownUser)
	name := "t"
	one := auth.Everything
	one.Name = &name
	deleted := fc.ctl(2).DeleteACLs(ctx, []auth.Filter{one, one, auth.Everything})
	if len(deleted[0].Deleted) != 1 || !slices.Contains(deleted[2].Deleted, readACL("u")) {
		t.Errorf("deleted %+v", deleted)
	}
	if img, err = DecodeImage(fc.encodedAll(t)); err != nil || img.Users.Has("a") || img.ACLs != nil {
		t.Errorf("after deleting: users %v, %d ACLs, %v", img.Users.Names(), img.ACLs.Len(), err)
	}
}

// Connections refer to accounts. A snapshot does not say whether a user with new credentials was
// deleted in between.
func TestASnapshotKeepsTheAccountsOfUnchangedUsers(t *testing.T) {
	img := metadata.Empty()
	img.Index, img.Users = 1, img.Users.With([]byte("secret"), user("kept", credential("a")), user("again", credential("b")))
	m := newMachine(t, MachineConfig{}, img)
	before := m.Image().Users
	img.Index, img.Users = 2, img.Users.With(nil, user("again", nil), user("again", credential("c")))
	data, err := EncodeImage(img)
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Install(&raftpb.Snapshot{Data: data, Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(2)), Term: new(uint64(1))}}); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"kept": true, "again": false} {
		if now := m.Image().Users.Account(name); now == nil || (now == before.Account(name)) != want {
			t.Errorf("%s has the account %p, and had %p", name, now, before.Account(name))
		}
	}
}

// Every node learns that somebody has logged out of the console, also from a snapshot, and forgets
// it when the login would have ended by itself.
func TestEndedLoginsAreOnEveryNodeUntilTheirTime(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 3)
	ctx := testContext(t)
	wantErr(t, "a user", fc.ctl(1).ChangeUsers(ctx, []auth.UserChange{user("a", credential("x"))})[0].Err, nil)
	now := fc.ctl(1).cfg.Clock.Now()
	login := func(id string, after time.Duration) auth.EndedLogin {
		return auth.EndedLogin{ID: id, Ends: now.Add(after).Unix()}
	}
	long, past := login("long", time.Hour), login("past", -time.Second)
	for i, l := range []auth.EndedLogin{long, past, long} {
		wantErr(t, l.ID, fc.ctl(int32(i+1)).EndLogin(ctx, []byte(l.ID), time.Unix(l.Ends, 0)), nil)
	}
	img, err := DecodeImage(fc.encodedAll(t))
	if err != nil || !slices.Equal(img.Users.Ended(), []auth.EndedLogin{long}) || !img.Users.Has("a") {
		t.Errorf("%v, %v", img.Users.Ended(), err)
	}
	if !img.Users.LoginEnded(long) || img.Users.LoginEnded(login("other", time.Hour)) || img.Users.LoginEnded(login("long", 2*time.Hour)) {
		t.Error("another login has ended, or this one has not")
	}
}

// The oldest thing that a node of the last release may do with an image is to drop what it does not
// know. So it must refuse it.
func TestOlderNodesRefuseAnImageWithACLs(t *testing.T) {
	img := testImage(1)
	img.ACLs = img.ACLs.With([]auth.ACL{readACL("t")}, nil)
	b, err := EncodeImage(img)
	if err != nil {
		t.Fatal(err)
	}
	var damage *CorruptError
	if err := decodeFrame(magicImage, "image", b, nil); !errors.As(err, &damage) || !strings.Contains(err.Error(), "another version of Chronik") {
		t.Errorf("%v", err)
	}
}

func TestFirstUsersAreCreatedOnce(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 3)
	ctx := testContext(t)
	fc.fates = []fate{commitUnknown}
	wantErr(t, "the first users", fc.ctl(2).CreateFirstUsers(ctx, []auth.UserChange{user("root", credential("x")), user("ops", credential("x"))}), nil)
	img := fc.ctl(1).machine.Image()
	if !img.Users.Has("root") || img.BrokerConfigs[-1][config.SuperUsers] != "User:root;User:ops" {
		t.Errorf("users %v, super users %q", img.Users.Names(), img.BrokerConfigs[-1][config.SuperUsers])
	}
	wantErr(t, "deleting the first user", fc.ctl(1).ChangeUsers(ctx, []auth.UserChange{user("root", nil)})[0].Err, nil)
	wantErr(t, "the first users of another node", fc.ctl(3).CreateFirstUsers(ctx, []auth.UserChange{user("root", credential("x"))}), nil)
	if img := fc.ctl(1).machine.Image(); img.Users.Has("root") {
		t.Error("a user who was deleted is back")
	}
	fc.encodedAll(t)
}

// Other requests may have nearly filled the batch that takes the first users.
func TestAFullBatchTakesAllFirstUsers(t *testing.T) {
	c := newFakeCluster(t, testImage(1), 1, func(c *Config) { c.Limits.CommandBytes = 1 }).ctl(1)
	wantErr(t, "the first users", c.CreateFirstUsers(testContext(t), []auth.UserChange{user("root", credential("x")), user("ops", credential("x"))}), nil)
	if img := c.machine.Image(); !img.Users.Has("ops") || img.BrokerConfigs[-1][config.SuperUsers] != "User:root;User:ops" {
		t.Errorf("users %v, super users %q", img.Users.Names(), img.BrokerConfigs[-1][config.SuperUsers])
	}
}

func TestLimitsOfUsersAndACLs(t *testing.T) {
	fc := newFakeCluster(t, testImage(1), 1, func(c *Config) { c.Limits.Users, c.Limits.ACLs = 2, 2 })
	ctx := testContext(t)
	for i, r := range fc.ctl(1).ChangeUsers(ctx, []auth.UserChange{user("a", credential("x")), user("b", credential("x")),
		user("c", credential("x")), user("a", credential("y"))}) {
		wantErr(t, "a user", r.Err, []error{nil, nil, ErrPolicy, nil}[i])
	}
	for i, r := range fc.ctl(1).CreateACLs(ctx, []auth.ACL{readACL("a"), readACL("b"), readACL("c")}) {
		wantErr(t, "an ACL", r.Err, []error{nil, nil, ErrPolicy}[i])
	}
	wantErr(t, "an ACL that exists", fc.ctl(1).CreateACLs(ctx, []auth.ACL{readACL("a")})[0].Err, nil)
}

// Kafka's tools set the password for one mechanism. The old password must not remain valid for the
// other one, and a tool that sets both one after the other gets both.
func TestANewPasswordEndsTheOldOne(t *testing.T) {
	fc := newFakeCluster(t, testImage(1), 1)
	salted := func(m auth.Mechanism, password string) auth.UserChange {
		return auth.UserChange{User: "a", Mechanism: m, Credential: auth.FromSalted(m, []byte("salt"), []byte(password), auth.MinIterations)}
	}
	both := []auth.Mechanism{auth.SCRAM256, auth.SCRAM512}
	for _, step := range []struct {
		what    string
		changes []auth.UserChange
		left    []auth.Mechanism
	}{
		{"the first password", []auth.UserChange{salted(auth.SCRAM256, "old")}, both[:1]},
		{"the same password for the other mechanism", []auth.UserChange{salted(auth.SCRAM512, "old")}, both},
		{"a new password", []auth.UserChange{salted(auth.SCRAM512, "new")}, both[1:]},
		{"the new password for the other mechanism", []auth.UserChange{salted(auth.SCRAM256, "new")}, both},
		{"the same request again, because its answer was lost", []auth.UserChange{salted(auth.SCRAM256, "new")}, both},
		{"a new password for both at once", []auth.UserChange{salted(auth.SCRAM512, "third"), salted(auth.SCRAM256, "third")}, both},
	} {
		for _, r := range fc.ctl(1).ChangeUsers(testContext(t), step.changes) {
			wantErr(t, step.what, r.Err, nil)
		}
		if got := fc.ctl(1).machine.Image().Users.Mechanisms("a"); !slices.Equal(got, step.left) {
			t.Errorf("after %s the user has %v, want %v", step.what, got, step.left)
		}
	}
}

func TestAccessConfigsCountForAllBrokers(t *testing.T) {
	fc := newFakeCluster(t, testImage(1), 1)
	change := func(broker string, op config.Op) error {
		return fc.ctl(1).AlterConfigs(testContext(t),
			[]ConfigChange{{Resource: Resource{Type: ResourceBroker, Name: broker}, Ops: []config.Op{op}}}, false)[0].Err
	}
	wantErr(t, "for one broker", change("1", set(config.AuthorizerMode, "off")), ErrInvalidRequest)
	wantErr(t, "for all brokers", change("", set(config.AuthorizerMode, "trial")), nil)
	wantErr(t, "a mode that does not exist", change("", set(config.AuthorizerMode, "on")), ErrInvalidRequest)
	wantErr(t, "no principal", change("", set(config.SuperUsers, "admin")), ErrInvalidRequest)
	wantErr(t, "taking it back", change("1", unset(config.AuthorizerMode)), nil)
}
