package controller

import (
	"fmt"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

func revocationOf(name string) certs.Revocation {
	return certs.Revocation{Subject: "CN=" + name, IssuedBefore: time.Unix(2e9, 0).UTC()}
}

func upgraded(c *Config) {
	c.Version = metadata.RevocationsVersion
	c.PeerVersion = func(int32) uint32 { return metadata.RevocationsVersion }
}

func TestARevocationWaitsForTheUpgradeOfAllNodes(t *testing.T) {
	c := newFakeCluster(t, testImage(3), 1, func(c *Config) { c.Version = metadata.RevocationsVersion }).ctl(1)
	err := c.ChangeRevocation(testContext(t), RevocationChange{Revocation: revocationOf("bob")}, false)
	wantErr(t, "a revocation", err, ErrOlderNode)
}

func TestRevocationsSurviveSnapshotsAndRestores(t *testing.T) {
	fc := newFakeCluster(t, testImage(3), 3, upgraded)
	ctx := testContext(t)
	bob := RevocationChange{Revocation: revocationOf("bob")}

	wantErr(t, "a dry run", fc.ctl(2).ChangeRevocation(ctx, bob, true), nil)
	if img := fc.ctl(1).machine.Image(); len(img.Revocations) > 0 || img.MinVersion >= metadata.RevocationsVersion {
		t.Fatalf("the dry run has left %v, and version %d", img.Revocations, img.MinVersion)
	}
	wantErr(t, "a revocation", fc.ctl(2).ChangeRevocation(ctx, bob, false), nil)

	restored := newFakeCluster(t, testImage(1), 1, upgraded).ctl(1)
	wantErr(t, "the restore", restored.UseBucket(ctx, fc.encodedAll(t)), nil)
	if img := restored.machine.Image(); !img.Revocations.Has(bob.Revocation) || img.MinVersion != metadata.RevocationsVersion {
		t.Errorf("the restored cluster has %v, and takes nodes of version %d", img.Revocations, img.MinVersion)
	}
}

func TestAFullListTakesARevocationOnceAnotherIsRemoved(t *testing.T) {
	var all []certs.Revocation
	for i := range maxRevocations {
		all = append(all, revocationOf(fmt.Sprint(i)))
	}
	img := testImage(1)
	img.Revocations = img.Revocations.With(all...)
	c := newFakeCluster(t, img, 1, upgraded).ctl(1)
	ctx := testContext(t)
	bob := RevocationChange{Revocation: revocationOf("bob")}

	wantErr(t, "one more", c.ChangeRevocation(ctx, bob, false), ErrPolicy)
	wantErr(t, "removing one", c.ChangeRevocation(ctx, RevocationChange{Revocation: all[7], Undo: true}, false), nil)
	wantErr(t, "one in its place", c.ChangeRevocation(ctx, bob, false), nil)
}
