package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/chronik-go/chronik/test/support/harness"
)

// gapsScript copies the topics in its arguments from SOURCE, and promotes them with a gap.
const gapsScript = `echo "bootstrap.servers=$SOURCE" >gaps.properties
again() { until "$@"; do sleep 0.2; done; }
for topic; do ./chronik -b $SOURCE topic create $topic -p 1 --timeout 2m; ./chronik -b $SOURCE --timeout 2m produce $topic <<<first; done
again ./chronik link create gaps --topics '.*' --execute
for topic; do until [ "$(./chronik consume $topic -e)" = first ]; do sleep 0.2; done; done
again ./chronik link promote gaps --all --force --skip $((1 << 32)) --execute
until [ "$(./chronik link status)" = "there are no links" ]; do ./chronik link delete gaps --execute || sleep 0.2; done`

// prepareGaps makes the topics of the case gaps, for the first and second runs. Another cluster
// than Chronik's has no such case.
func (c *cluster) prepareGaps(ctx context.Context, programs []*program) error {
	var topics []string
	for _, p := range programs {
		for i, cl := range p.Clients {
			if c.peer {
				p.Clients[i].Cases = slices.DeleteFunc(cl.Cases, func(name string) bool { return name == "gaps" })
			} else if second := *p; slices.Contains(cl.Cases, "gaps") {
				second.round += "-2"
				topics = append(topics, p.prefix(cl)+".gaps", second.prefix(cl)+".gaps")
			}
		}
	}
	if len(topics) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	dir := filepath.Dir(c.nodes.Nodes[0].Dir)
	source, err := harness.New(c.bin, filepath.Join(dir, "source"), 1, "--wal-file-bytes", "32MiB")
	if err != nil {
		return err
	}
	defer source.Stop()
	_, err = harness.BuildProgram(ctx, dir, "chronik")
	if err = cmp.Or(err, os.MkdirAll(filepath.Join(dir, "source"), 0o755), source.Start(ctx)); err != nil {
		return err
	}
	cmd := c.nodes.Command(ctx, "bash", append([]string{"-ec", gapsScript, "gaps"}, topics...)...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Env, "SOURCE="+source.Nodes[0].Kafka)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out[max(len(out)-4000, 0):])
	}
	return nil
}
