package upgrade

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

const clusterFile = "testdata/clusterfile/cluster.yaml"

// checkClusterFiles changes a config, and lets chronik apply undo that. The cluster must then match
// both the cluster file and the previous release's export. The commands are those of the first and
// the last node, so a mixed cluster gets both releases.
func (c *cluster) checkClusterFiles(exported string) {
	c.t.Helper()
	first := c.runs[c.Nodes[0].ID]
	last := c.runs[c.Nodes[len(c.Nodes)-1].ID]
	c.awaitMatch(last, clusterFile) // The apply below would hide a loss.
	c.must(first, "", "topic", "alter", feedTopic, "--set", "retention.ms=20d", "--execute")
	c.eventually(c.versions()+": chronik apply undoes a config change", func(context.Context) error {
		if changes := c.must(last, "", "apply", "-f", clusterFile, "--execute"); !strings.Contains(changes, "20d -> 30d") {
			return fmt.Errorf("it prints %q", changes)
		}
		return nil
	})

	if !strings.Contains(exported, "share.order") {
		c.t.Fatalf("the export is incomplete:\n%s", exported)
	}
	file := filepath.Join(c.t.TempDir(), "exported.yaml")
	if err := os.WriteFile(file, []byte(exported), 0o644); err != nil {
		c.t.Fatal(err)
	}
	c.awaitMatch(first, file)
}

// awaitMatch waits until the command of a release finds no difference between the cluster and a file.
func (c *cluster) awaitMatch(b *build, file string) {
	c.t.Helper()
	c.eventually(c.versions()+": the cluster matches "+file, func(context.Context) error {
		if differences, err := c.command(b, "", "apply", "-f", file, "--check"); err != nil {
			return fmt.Errorf("%w%s", err, differences)
		}
		return nil
	})
}
