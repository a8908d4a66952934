package upgrade

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/test/support/harness"
)

const (
	tieredTopic = "tiered"         // a numbered topic whose nodes keep nothing that is uploaded
	firstBackup = "before-upgrade" // the previous release has made it after the first step
)

func (c *cluster) createTiered() {
	c.t.Helper()
	c.create(tieredTopic, numberedPartitions, "remote.storage.enable=true", "local.retention.bytes=0")
}

// checkTiered waits until the records up to a step have left the leaders' disks, and reads them
// from the bucket.
func (c *cluster) checkTiered(step int) {
	c.t.Helper()
	c.eventually(fmt.Sprintf("%s: the records of step %d are in the bucket only", c.versions(), step), func(ctx context.Context) error {
		local, err := c.admin.ListLocalLogStartOffsets(ctx, tieredTopic)
		if err != nil {
			return err
		}
		for part := range int32(numberedPartitions) {
			if o, _ := local.Lookup(tieredTopic, part); o.Err != nil || o.Offset != numberedEnd(step) {
				return fmt.Errorf("the local records of partition %d start at %d, want %d (%v)", part, o.Offset, numberedEnd(step), o.Err)
			}
		}
		return nil
	})
	c.checkNumbered(tieredTopic, step)
}

// createBackup makes a backup, which must be consistent unless a node runs a release before 0.5.0.
func (f *features) createBackup(name string) {
	c := f.c
	c.t.Helper()
	consistent := !slices.ContainsFunc(c.Nodes, func(n *harness.Node) bool { return c.runs[n.ID].release < v050 })
	f.Application.duringBackup(c, name, func() {
		printed := c.chronik("", "backup", "create", name, "--wait")
		if consistent && strings.Contains(printed, "not one moment") {
			c.t.Errorf("%s: the backup is not consistent:\n%s", c.versions(), printed)
		}
	})
}

// checkBackups makes a backup. It then restores a tiered topic and another one from it, from the
// one before it, and from the first backup. So each release reads those of the other.
func (f *features) checkBackups() {
	c := f.c
	c.t.Helper()
	latest := fmt.Sprint("step-", f.Steps)
	f.createBackup(latest)
	f.Application.checkBackup(c, latest)
	steps := map[string]int{firstBackup: 1, latest: f.Steps}
	if f.Steps > 2 {
		steps[fmt.Sprint("step-", f.Steps-1)] = f.Steps - 1
	}
	var restored []string
	for backup, step := range steps {
		for _, topic := range []string{tieredTopic, mirrorTopic} {
			name := fmt.Sprintf("%s-of-%s-in-step-%d", topic, backup, f.Steps)
			c.chronik("", "topic", "restore", topic, "--from", backup, "--as", name, "--wait")
			c.checkNumbered(name, step)
			restored = append(restored, name)
		}
	}
	c.chronik("", append([]string{"topic", "delete", "--execute"}, restored...)...)
	c.chronik("", "backup", "verify", firstBackup, "--remote-url", f.bucketURL())
}

// restoreCluster starts a node of this build with a copy of the first backup, and checks that it
// has what the first step has left.
func (f *features) restoreCluster() *cluster {
	t := f.c.t
	t.Helper()
	c := newClusterOf(t, f.c.runs[f.c.Nodes[0].ID], t.TempDir(), 1)
	f.configure(c, "--remote-url", "file://"+t.TempDir(), "--restore="+firstBackup, "--restore-from", f.bucketURL())
	c.serveHere(f.c.clock)
	c.checkNumbered(tieredTopic, 1)
	c.checkNumbered(mirrorTopic, 1)
	c.checkQueues(1)
	c.checkSchemas(f.Schemas[:len(schemaKinds)])
	f.Application.checkRestored(c)
	return c
}
