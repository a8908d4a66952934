package runbooks

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/testutil/retried"
	"github.com/chronik-go/chronik/test/support/harness"
)

// These tests provoke a problem, run the advice of `cluster status` as printed, and see it go.

// advised returns a cluster whose topic "orders" has 100 records on the given replicas.
func advised(t *testing.T, replicas string) *cluster {
	t.Parallel()
	c := start(t)
	c.must(`chronik cluster balance --pause; chronik topic create orders -p 1 -r 3
		chronik reassign start --topic orders --partition 0 --replicas ` + replicas + ` --wait; seq 100 | chronik produce orders`)
	return c
}

// repeat runs commands until their result is good, and returns their output.
func (c *cluster) repeat(commands string, good func(out string, err error) bool) (out string) {
	c.t.Helper()
	poll.Every(300*time.Millisecond).For(bound).NoError(c.t, func() (err error) {
		if out, err = c.shell(commands); !good(out, err) {
			return fmt.Errorf("%s: %v\n%s", commands, err, out)
		}
		return nil
	})
	return out
}

// advice waits for a finding that matches what, with an advice that matches do. It returns that.
func (c *cluster) advice(what, do string) string {
	c.t.Helper()
	finding := regexp.MustCompile("(?m)^(?:FAULT|note): .*" + what + ".*\n  (.*" + do + ".*)")
	out := c.repeat("chronik cluster status", func(out string, _ error) bool { return finding.MatchString(out) })
	return finding.FindStringSubmatch(out)[1]
}

// follow runs the command at the end of an advice.
func (c *cluster) follow(advice string) {
	c.t.Helper()
	c.must(advice[strings.LastIndex(advice, ": ")+1:])
}

// cured waits until there is no fault and no finding with a text, and checks the records.
func (c *cluster) cured(text string) {
	c.t.Helper()
	c.repeat("chronik cluster status", func(out string, err error) bool { return err == nil && !strings.Contains(out, text) })
	c.must("chronik consume orders -n 100 | diff - <(seq 100)")
}

func (c *cluster) bringUp(nodes ...*harness.Node) {
	c.t.Helper()
	for _, n := range nodes {
		harness.Check(c.t, n.Start())
	}
	c.ready(nodes...)
}

func TestAdviceForANodeThatIsGone(t *testing.T) {
	long.Test(t)
	c := advised(t, "1,2,3")
	c.follow(c.advice("balancing is paused", ""))
	c.must("chronik config alter brokers --set auto.partition.balance.absence.ms=2h")
	c.Node(3).Kill()
	advice := c.advice("node 3 .* can't be reached", "add a node")
	if strings.Contains(advice, "rebuilt") {
		t.Errorf("there is no node for a rebuild: %s", advice)
	}
	added, err := c.Add()
	if err != nil {
		t.Fatal(err)
	}
	c.bringUp(added)
	c.advice("node 3", "rebuilt on other nodes once it has been away for 2h")
	c.follow(advice)
	c.cured("node 3")
}

func TestAdviceForALostDiskAndFewReplicas(t *testing.T) {
	c := advised(t, "1")
	c.Node(3).Kill()
	c.advice("node 3 .* can't be reached", "with an empty data directory")
	c.repeat("chronik cluster status", func(out string, _ error) bool { // two replicas are worse than one
		return strings.Contains(out, "can't be reached") && !strings.Contains(out, "fewer than")
	})
	c.wipe(c.Node(3))
	c.bringUp(c.Node(3))
	c.follow(c.advice("fewer than 3 replicas", ""))
	c.cured("fewer than")
}

func TestAdviceForAPartitionWithoutAMajority(t *testing.T) {
	long.Test(t)
	c := advised(t, "1,3")
	c.Node(3).Kill()
	c.advice("no leader.*orders-0", "no majority without node 3")
	if out, err := c.shell("chronik cluster drain 3 --wait"); err == nil || !strings.Contains(out, "elect --unclean orders") {
		t.Errorf("the drain says: %v\n%s", err, out)
	}
	c.must("chronik cluster drain 3 --cancel")
	c.wipe(c.Node(3))
	harness.Check(t, c.Node(3).Start())
	c.follow(c.advice("waits with an empty disk", "--execute"))
	c.follow(c.advice("no leader.*orders-0", "are lost.*repeat this with --execute") + " --execute")
	c.cured("no leader")
}

func TestAdviceForALostMajority(t *testing.T) {
	long.Test(t)
	c := advised(t, "1,2,3")
	c.must("chronik cluster restart-ready --wait")
	c.Node(2).Kill()
	c.Node(3).Kill()
	advice := c.advice("metadata has no leader", "without nodes 2,3.*machine of node 1")
	if out, _ := c.shell("chronik cluster status"); regexp.MustCompile("cluster remove|rebuilt|--unclean").MatchString(out) {
		t.Errorf("these remedies need the metadata:\n%s", out)
	}
	harness.Within(t, bound, c.Node(1).Terminate)
	c.follow(advice + " --execute")
	c.bringUp(c.Node(1))
	c.cured("no leader")

	c.wipe(c.Node(2))
	c.wipe(c.Node(3))
	c.bringUp(c.Node(2), c.Node(3))
	c.must("chronik cluster restart-ready 1 --wait")
	c.Node(1).Kill()
	c.repeat("chronik consume orders -e | diff - <(seq 100)", func(_ string, err error) bool { return err == nil })
}

func TestAdviceAfterACrashWithWriteCaching(t *testing.T) {
	long.Test(t)
	c := advised(t, "1,2,3")
	c.must("chronik topic alter orders --set write.caching=true")
	for attempt := 1; ; attempt++ { // writes are synced while a node of a busy machine seems to be away
		c.must("chronik cluster restart-ready --wait; for i in 1 2 3; do echo cached | chronik produce orders; done")
		c.Stop()
		c.bringUp(c.Node(1), c.Node(2))
		decided := regexp.MustCompile("write.caching| 0 without a leader")
		out := c.repeat("chronik cluster status", func(out string, _ error) bool { return decided.MatchString(out) })
		if strings.Contains(out, "write.caching") || attempt == 5 {
			break
		}
		retried.Report(t.Name())
		c.bringUp(c.Node(3))
	}
	c.follow(c.advice("no leader.*orders-0", "write.caching.*node 3.*unclean"))
	c.repeat("chronik cluster status", func(out string, _ error) bool { return strings.Contains(out, " 0 without a leader") })
	c.bringUp(c.Node(3))
	c.cured("no leader")
}

func TestAdviceForFilesOfAnotherUser(t *testing.T) {
	long.Test(t)
	const unprivileged = "setpriv --bounding-set=-all --inh-caps=-all"
	if os.Geteuid() != 0 || exec.Command("sh", "-c", unprivileged+" true").Run() != nil {
		t.Skip("it needs root and setpriv")
	}
	c := advised(t, "3")
	n, wrapper := c.Node(3), filepath.Join(t.TempDir(), "server")
	c.must(fmt.Sprintf(`printf '#!/bin/sh\nexec %s %s "$@"\n' >%s; chmod +x %[3]s`, unprivileged, serverBinary, wrapper))
	n.Use(wrapper)
	harness.Within(t, bound, n.Terminate)
	c.must("chown -R 12345 DIR/topics/orders/*; chmod -R go= DIR/topics/orders/*", "DIR", n.Dir)
	c.bringUp(n)
	c.advice("no leader.*orders-0", "node 3, which are closed")
	c.follow(c.advice("node 3 may not open orders-0", "chown"))
	harness.Within(t, bound, n.Terminate)
	c.bringUp(n)
	c.cured("may not open")
}

func TestAdviceForMovesThatWait(t *testing.T) {
	long.Test(t)
	c := advised(t, "1")
	const move = "chronik reassign start --topic orders --partition 0 --throttle 1KiB --replicas "
	c.must("head -c 9000000 /dev/urandom | base64 -w 10000 | chronik produce orders; " + move + "3")
	c.Node(3).Kill()
	c.follow(c.advice("1 move waits for the return of node 3", ""))
	c.bringUp(c.Node(3))
	c.cured("move waits")

	c.must(move + "2")
	advice := c.advice("a throttle of 1", "")
	c.must(`chronik cluster drain 1 --wait >drain.log 2>&1 & until grep -qs 'waiting: a throttle' drain.log; do sleep 0.2; done
		` + advice[strings.LastIndex(advice, ": ")+1:] + `; grep -q 'reassignments in progress' drain.log; kill $! || true`)
	c.repeat("chronik cluster status", func(out string, _ error) bool { return strings.Contains(out, " 0 moving") })
	c.cured("throttle")
}
