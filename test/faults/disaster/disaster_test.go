package disaster

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/test/support/harness"
)

func TestABackupAndItsRestore(t *testing.T) {
	bucket := newBucket(t)
	c := startCluster(t, bucket)
	app := newApplication(c)
	app.start(c)
	asked := time.Now()
	c.run("backup create monday --wait")
	app.awaitWork(c)
	c.crash()
	app.stop()

	restored := startCluster(t, bucket, "--restore=monday", "--take-over")
	restored.run("cluster restart-ready --wait")
	app.check(restored, promise{keeps: asked, whole: true, users: true})
}

func TestAFailoverAndTheReturn(t *testing.T) {
	main := startCluster(t, newBucket(t))
	standby := startCluster(t, newBucket(t))
	app := newApplication(main)
	app.start(main)
	app.awaitWork(main)
	copied := time.Now()
	standby.run("acl mode enforce")
	standby.link("main", main)
	standby.awaitCopy("main", main, time.Now())
	ordered{}.awaitPosition(standby)
	// With this rate the mirrors fall behind, each by another distance.
	standby.link("main", main, "--rate", "20KB")
	for range 2 {
		app.awaitWork(main)
	}
	main.crash()
	app.stop()
	t.Log(standby.run("link promote main --all --force --execute"))
	app.check(standby, promise{keeps: copied})

	app.start(standby)
	main.must(main.Start(main.bounded()))
	main.link("standby", standby)
	main.adoptOrDelete("standby")
	main.awaitCopy("standby", standby, time.Now())
	app.stop()
	t.Log(main.run("link promote standby --all --execute"))
	standby.run("link adopt main --all --execute")
	app.check(main, promise{keeps: time.Now(), whole: true, users: true})
}

func TestARecovery(t *testing.T) {
	c := startCluster(t, newBucket(t))
	app := newApplication(c)
	app.start(c)
	c.Nodes[2].Kill() // From now on the survivor has all that is acknowledged.
	app.awaitWork(c)
	app.awaitWork(c)
	c.crash()
	app.stop()

	c.recoverFrom(c.Nodes[0])
	app.check(c, promise{keeps: time.Now(), whole: true, users: true})
}

// The survivor has missed the later work, so only the bucket has that. The application dies before the
// backup, because a recovery is not one moment, and the checks allow no skipped work.
func TestARecoveryFromTheBucket(t *testing.T) {
	c := startCluster(t, newBucket(t))
	app := newApplication(c)
	app.start(c)
	c.run("backup create monday --wait")
	survivor := c.Nodes[2]
	survivor.Kill()
	app.awaitWork(c)
	app.awaitWork(c)
	app.stop()
	c.run("backup create tuesday --wait")
	c.crash()

	c.recoverFrom(survivor)
	app.check(c, promise{keeps: time.Now(), whole: true, users: true})
}

// recoverFrom brings a crashed cluster back with the disk of one node.
func (c *cluster) recoverFrom(survivor *harness.Node) {
	c.run("recover --execute", survivor.Dir)
	c.must(survivor.StartAndAwait(c.bounded()))
	for _, n := range c.Nodes {
		if n != survivor {
			c.must(os.RemoveAll(n.Dir))
			c.must(n.Start())
		}
	}
	c.run("cluster restart-ready --wait")
}

func (c *cluster) crash() {
	for _, n := range c.Nodes {
		n.Kill()
	}
}

// link makes the cluster copy everything from another.
func (c *cluster) link(name string, source *cluster, flags ...string) {
	properties := "bootstrap.servers=" + strings.Join(source.Brokers(), ",")
	c.must(os.WriteFile(filepath.Join(c.links, name+".properties"), []byte(properties), 0o600))
	c.run("link create "+name+" --topics .* --acls --execute", flags...)
}

// names returns the names of the cluster's topics or groups.
func (c *cluster) names(kind string) (names []string) {
	_, rows, _ := strings.Cut(c.run(kind+" list"), "\n")
	for row := range strings.Lines(rows) {
		name, _, _ := strings.Cut(row, " ")
		names = append(names, name)
	}
	return names
}

// adoptOrDelete makes the topics mirrors of their promoted copies, and gives up those with further records.
func (c *cluster) adoptOrDelete(link string) {
	for _, topic := range c.names("topic") {
		c.until(func() error {
			_, err := c.try("link adopt --execute", link, topic)
			if err == nil || !strings.Contains(err.Error(), "delete the topic") {
				return err
			}
			if strings.Contains(err.Error(), "schema.registry=false") {
				c.run("topic alter --set schema.registry=false --execute", topic)
			}
			_, err = c.try("topic delete --execute", topic)
			return err
		})
	}
}

// awaitCopy waits until a link has all topics and groups, and the records from before a time.
func (c *cluster) awaitCopy(link string, source *cluster, before time.Time) {
	topics, groups := source.names("topic"), source.names("group")
	c.until(func() error {
		age := time.Since(before)
		var links []adminapi.LinkStatus
		c.must(json.Unmarshal([]byte(c.run("link status -o json", link)), &links))
		st := links[0]
		var lacking []string
		if len(st.Mirrors) != len(topics) || len(c.names("group")) != len(groups) {
			lacking = append(lacking, fmt.Sprintf("some of %v or %v", topics, groups))
		}
		for _, m := range st.Mirrors {
			if m.Waits != "" || m.Lag > 50 || m.LagMs >= age.Milliseconds() {
				lacking = append(lacking, fmt.Sprintf("%s: %+v", m.Name, m.Progress))
			}
		}
		if all := slices.Concat(st.Problems, st.Notes, lacking); len(all) > 0 {
			return fmt.Errorf("the link is not level: %q", all)
		}
		return nil
	})
}
