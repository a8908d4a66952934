package runbooks

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// insist repeats a command until it succeeds, because it may meet an election.
func (c *cluster) insist(command string) string {
	c.t.Helper()
	return c.must("until " + strings.TrimSpace(command) + "\ndo sleep 0.2; done")
}

// refuses runs a command that must fail, and print some texts.
func (c *cluster) refuses(command string, texts ...string) {
	c.t.Helper()
	out, err := c.shell(command)
	if err == nil || slices.ContainsFunc(texts, func(s string) bool { return !strings.Contains(out, s) }) {
		c.t.Fatalf("%s: %v, want an error and %q in:\n%s", command, err, texts, out)
	}
}

// podCommand returns the command of the pod that a block of the manual runs.
func podCommand(t *testing.T, block string) string {
	var pod struct {
		Spec struct{ Containers []struct{ Command []string } }
	}
	if err := json.Unmarshal([]byte(strings.Split(block, "'")[1]), &pod); err != nil {
		t.Fatal(err)
	}
	return strings.Join(pod.Spec.Containers[0].Command, " ")
}

func TestTheMajorityIsLost(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	survivor, lost := c.Nodes[0], c.Nodes[1:]
	lost[1].Kill() // so that each acknowledgement needs the survivor
	c.fill()
	c.insist("[ $(chronik consume transfers -e --isolation committed | wc -l) = 20 ]")
	want, printed := c.read(), c.must("chronik consume transfers -e --isolation committed -o json | sort")
	command := "chronik recover " + survivor.Dir
	c.refuses(command+" --execute", "stop it first")
	lost[0].Kill()
	survivor.Kill()

	if got := c.must("chronik log dump --committed -o json " + survivor.Dir + "/topics/transfers | sort"); got != printed {
		t.Errorf("log dump --committed prints\n%s\nand a consumer\n%s", got, printed)
	}
	c.must("[ $(chronik log dump --committed " + survivor.Dir + "/topics/busy | wc -l) = 60 ]")
	c.refuses(command+" --keep 9", "knows only the nodes [1 2 3]")
	c.refuses(command+"/wal", "not the data directory")
	c.must(command + " --keep 2 --execute && " + command + " --cancel")
	c.refuses(command+" --cancel", "no recovery")

	blocks := section(t, "quorum-recovery.md", "## Recover the cluster")
	plan, execute, _ := strings.Cut(blocks[0], "\n")
	c.refuses(strings.Replace(plan, "/var/lib/chronik", survivor.Dir, 1), "records from offset 60 on", "[2 3] must be stopped for good", "nothing was changed")
	c.must(podCommand(t, section(t, "kubernetes.md", "### Recover from quorum loss")[0])+" --execute", "/usr/bin/", "", "/data", survivor.Dir)
	c.on(survivor, execute)
	c.ready(survivor)
	c.insist("chronik cluster elect --unclean --execute") // waits for the recovery
	c.read().compare(t, "alone", want)

	c.refuses(command+" --unfence", "stop it first")
	c.refuses("chronik recover --unfence "+lost[0].Dir, "is not fenced")
	for _, n := range lost {
		c.wipe(n)
	}
	c.run(lost...)
	c.insist(blocks[1])
	c.read().compare(t, "with all nodes", want)
}

func TestAPartitionsMajorityIsLost(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	c.must("chronik cluster balance --pause && chronik topic create orders -p 1 -r 2 && chronik topic create single -p 1 -r 1")
	for _, move := range []string{"orders --to 2,3", "single --to 3"} {
		c.insist("chronik reassign plan " + move + " >plan.json && chronik reassign start --plan plan.json --wait")
	}
	c.must("for t in orders single; do seq 10 | chronik produce $t; done; chronik consume single -g shop -n 10")
	c.Nodes[2].Kill()
	c.refuses("chronik cluster elect orders -p 0", "need --unclean")
	plan, execute, _ := strings.Cut(section(t, "quorum-recovery.md", "## Unclean leader election")[0], "\n")
	c.insist("[[ $(exec 2>&1; " + plan + "\n) == *orders*single*'left out'*'nothing was changed'* ]]")
	for _, topic := range []string{"orders", "single"} {
		c.insist("{ " + strings.Replace(execute, "orders", topic, 1) + "} && [[ $(chronik cluster elect --unclean " + topic + " 2>&1) == *'nothing to do'* ]]")
	}
	c.run(c.Nodes[2]) // with the replicas that were given up
	c.must("for t in orders single; do seq 21 40 | chronik produce $t; done")
	c.insist("[ $(chronik consume orders -e | wc -l) = 30 ]")
	if got := c.must("chronik consume single -g shop -n 1 2>/dev/null"); got != "21\n" {
		t.Errorf("the group goes on with %q, and not with the first new record", got)
	}
}
