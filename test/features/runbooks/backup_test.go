package runbooks

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/test/support/harness"
)

// everywhere runs a block of commands on each machine, and waits until all have ended.
func (c *cluster) everywhere(commands string, nodes ...*harness.Node) {
	c.t.Helper()
	for _, n := range nodes {
		c.on(n, commands)
	}
}

// put restores the copies of nodes.
func (c *cluster) put(nodes ...*harness.Node) {
	c.t.Helper()
	for _, n := range nodes {
		c.wipe(n)
	}
	c.everywhere(section(c.t, "offline-backups.md", "## Restore the cluster")[0], nodes...)
}

func (c *cluster) run(nodes ...*harness.Node) {
	c.t.Helper()
	for _, n := range nodes {
		harness.Check(c.t, n.Start())
	}
	c.ready(nodes...)
}

// The page about backups, from the copy to the restored cluster: from all copies, and from two of
// three.
func TestBackupIsRestored(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	c.fill()
	want := c.read()
	for _, block := range section(t, "offline-backups.md", "## Back up the data directories") {
		c.everywhere(block, c.Nodes...)
	}
	c.ready(c.Nodes...)
	c.read().compare(t, "after the copy", want)
	c.must("echo lost | chronik produce orders")
	c.Stop()

	c.put(c.Nodes...)
	c.run(c.Nodes...)
	if out := c.must("chronik cluster status"); !strings.Contains(out, "0 without a leader, 0 lack a replica") {
		t.Errorf("after the restore:\n%s", out)
	}
	c.read().compare(t, "restored", want)
	c.Stop()
	c.inspect(c.Nodes[0])

	lost := c.Nodes[2]
	c.wipe(lost)
	c.put(c.Nodes[:2]...)
	fresh, err := c.Add()
	if err != nil {
		t.Fatal(err)
	}
	c.run(c.Nodes[0], c.Nodes[1], fresh)
	c.retire("3")
	c.read().compare(t, "restored from two copies", want)
}

// A copy that stops early must leave the last good one. An unpacking that stops early must not end
// with "no damage found": a write-ahead log without its end and anchor looks like a shorter one.
func TestAnInterruptedTarIsNotTakenForACopy(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	c.must("chronik topic create orders -p 1 && head -c 400000 /dev/urandom | base64 | chronik produce orders")
	c.Stop()
	n := c.Nodes[0]
	pack := section(t, "offline-backups.md", "## Back up the data directories")[1]
	c.on(n, pack)
	want := c.must("cksum node-1.tar.gz")
	if out, err := c.shell("ulimit -c 0 -f 0\n"+pack, "/var/lib/chronik", n.Dir); err == nil {
		t.Fatalf("the copy was not interrupted: %s", out)
	}
	if got := c.must("cksum node-1.tar.gz"); got != want {
		t.Errorf("the last good copy was overwritten: %s, want %s", got, want)
	}

	c.must("(cd DIR && tar -czS node.json topics wal/*.wal wal/DURABLE) | head -c -200000 >node-1.tar.gz", "DIR", n.Dir)
	c.wipe(n)
	unpack := section(t, "offline-backups.md", "## Restore the cluster")[0]
	if out, err := c.shell("set +e\n"+unpack, "/var/lib/chronik", n.Dir); err == nil {
		t.Errorf("a part of a copy passes:\n%s", out)
	}
}

// tar and gzip sync nothing, and a node takes the files that it finds for durable. So a power cut
// after the manual's commands must not empty a copy or a restored directory.
func TestCopiesSurviveAPowerCut(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	n := c.Nodes[0]
	// cut runs commands, and then empties the new files that no sync has followed.
	cut := func(commands, files string) {
		t.Helper()
		c.must(`list() { find FILES -type f -printf '%i %s\n' 2>/dev/null || true; }
			sync() { list >synced; }
			sync
			`+commands+`
			list | { grep -vxFf synced || true; } | while read -r inode _; do find FILES -inum $inode -exec truncate -s 0 {} +; done`,
			"FILES", files, "/var/lib/chronik", n.Dir)
	}
	c.must("chronik topic create orders -p 1 -r 3 && seq 100 | chronik produce orders")
	cut(section(t, "topic-exports.md", "## Export a topic")[0], "orders.*")
	if out, err := c.shell("gzip -t orders.json.gz"); err != nil {
		t.Errorf("the copy of the records: %s", out)
	}

	c.Stop()
	pack := section(t, "offline-backups.md", "## Back up the data directories")[1]
	c.on(n, pack)
	cut(pack, "node-1.*")
	if out, err := c.shell("gzip -t node-1.tar.gz"); err != nil {
		t.Errorf("the copy of the directory: %s", out)
		c.on(n, pack)
	}

	c.wipe(n)
	cut(section(t, "offline-backups.md", "## Restore the cluster")[0], n.Dir)
	if out, err := c.shell("chronik log verify " + n.Dir); err != nil {
		t.Errorf("the restored directory: %s", out)
	}
}

// A disk may refuse data after the writer has ended, as a full thin volume does. sync reports that
// only if it is given a file.
func TestCopiesFailIfTheDiskRefusesThemLate(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	n := c.Nodes[0]
	refused := func(commands string) {
		t.Helper()
		if _, err := c.shell("sync() { [ $# = 0 ]; }\n"+commands, "/var/lib/chronik", n.Dir); err == nil {
			t.Errorf("succeeds although the data is lost: %s", commands)
		}
	}
	c.must("chronik topic create orders -p 1 && seq 100 | chronik produce orders")
	refused(section(t, "topic-exports.md", "## Export a topic")[0])
	c.Stop()
	pack := section(t, "offline-backups.md", "## Back up the data directories")[1]
	refused(pack)
	c.on(n, pack)
	c.wipe(n)
	refused(section(t, "offline-backups.md", "## Restore the cluster")[0])
}

// inspect runs the commands that check and print a data directory.
func (c *cluster) inspect(n *harness.Node) {
	c.t.Helper()
	segments, err := filepath.Glob(n.Dir + "/topics/orders/*/*/*.log")
	if err != nil || len(segments) == 0 {
		c.t.Fatal(segments, err)
	}
	partition := filepath.Dir(filepath.Dir(segments[0])) // a short input lies in one partition, which the producer chooses
	for line := range strings.Lines(section(c.t, "data-corruption.md", "## Check a data directory")[0]) {
		if out := c.must(line, "DIR/topics/orders/0.5", partition, "FILE.log", segments[0], "DIR", n.Dir); out == "" || strings.Contains(out, "DAMAGED") {
			c.t.Errorf("%s: %.1000s", line, out)
		}
	}
}

// One node is restored from an old copy while the others have gone on. It must stop, and no
// acknowledged record may be lost. Then the machine gets a new id, as for a lost disk.
func TestAnOldCopyOfOneNodeIsRefused(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	c.fill()
	n := c.Nodes[2]
	for _, block := range section(t, "offline-backups.md", "## Back up the data directories") {
		c.on(n, block)
	}
	c.ready(n)
	harness.Within(t, bound, c.Nodes[1].Terminate) // so that a majority needs the records of n
	c.must("seq 100 | chronik produce orders")
	want := c.read()
	n.Kill()
	c.put(n)
	c.refused(n)
	c.run(c.Nodes[1])
	c.read().compare(t, "after the copy was refused", want)

	fresh, err := c.Add()
	if err != nil {
		t.Fatal(err)
	}
	c.run(fresh)
	c.retire("3")
	if out := c.must("chronik cluster status"); !strings.Contains(out, "0 without a leader, 0 lack a replica") {
		t.Errorf("with a new node:\n%s", out)
	}
	c.read().compare(t, "after the disk was replaced", want)
}

// retire takes a node whose disk is lost out of the cluster, as the manual says.
func (c *cluster) retire(id string) {
	c.t.Helper()
	for _, command := range inline(c.t, "operations.md", "### Replace a node under a new id") {
		c.must(strings.ReplaceAll(command, "OLD", id))
	}
}

// refused starts a node with an old copy, and waits until it has stopped for that reason.
func (c *cluster) refused(n *harness.Node) {
	c.t.Helper()
	n.Expect()
	harness.Check(c.t, n.Start())
	n.Expect()
	ctx, cancel := context.WithTimeout(c.t.Context(), bound)
	defer cancel()
	if err := n.Ended(ctx); err == nil || ctx.Err() != nil || !strings.Contains(n.Tail(), "the data directory is an old copy") {
		c.t.Errorf("node %d with an old copy ended with %v:\n%s", n.ID, err, n.Tail())
		n.Kill()
	}
}

// Each node was copied while the others ran. The restored nodes say so, and the page says how to go
// on with such copies. Only the last copy has a topic. If the other nodes elected the metadata's
// leader, the last node would stop or keep other metadata.
func TestCopiesOfDifferentMoments(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	c.fill()
	want := c.read()
	for _, n := range c.Nodes {
		for _, block := range section(t, "offline-backups.md", "## Back up the data directories") {
			if n.ID == 2 && strings.Contains(block, "systemctl start") {
				c.must("chronik topic create later -r 1") // a majority needs node 3
			}
			c.on(n, block)
		}
		c.ready(n)
	}
	c.Stop()
	c.put(c.Nodes...)
	last := c.Nodes[2]
	harness.Check(t, last.Start())
	c.refused(c.Nodes[0])
	c.Stop()
	c.put(c.Nodes...)
	for _, n := range c.Nodes {
		c.on(n, section(t, "offline-backups.md", "## Restore from inconsistent archives")[0])
	}
	first, others := c.startOrder()
	c.run(first...)
	c.run(others...)
	c.must("chronik topic describe later")
	c.read().compare(t, "from copies of different moments", want)
}

// A group's offsets come from a later copy than the records of one partition. New records get the
// offsets of the missing ones, and the group must read them.
func TestAGroupSkipsNothingAfterCopiesOfDifferentMoments(t *testing.T) {
	long.Test(t)
	t.Parallel()
	const heading = "## Restore from inconsistent archives"
	c := start(t)
	write := func(value string) {
		c.must("for p in 0 1 2; do echo " + value + " | chronik produce orders -p $p; done")
	}
	c.must("chronik topic create orders -p 3 -r 1")
	write("copied")
	early := c.Nodes[0]
	for _, block := range section(t, "offline-backups.md", "## Back up the data directories") {
		c.on(early, block)
	}
	c.ready(early)
	write("later")
	c.must("chronik consume orders -g shop -n 6")
	c.Stop()
	c.put(early)
	c.everywhere(section(t, "offline-backups.md", heading)[0], c.Nodes...)
	first, others := c.startOrder()
	c.run(first...)
	c.run(others...)
	c.must("chronik consume orders -e") // all partitions have a leader

	commands := inline(t, "offline-backups.md", heading)
	if status := c.must(commands[0]); !strings.Contains(status, "VOTES") {
		t.Errorf("%s does not show the voters:\n%s", commands[0], status)
	}
	described := c.must(commands[1], "GROUP", "shop")
	ahead := regexp.MustCompile(`(?m)^orders +(\d) +2 +1 `).FindStringSubmatch(described)
	if ahead == nil {
		t.Fatalf("no committed offset is above the end:\n%s", described)
	}
	c.must(commands[2], "GROUP", "shop", "TOPIC", "orders", "PARTITION", ahead[1])
	write("new")
	write("last")
	got := c.must("chronik consume orders -g shop -n 6 2>/dev/null | sort | xargs")
	if got != "last last last new new new\n" {
		t.Errorf("the group has read %q", got)
	}
}

// startOrder returns the nodes in the order in which the page starts them from copies of different
// moments: those that first make a majority, and the others.
func (c *cluster) startOrder() (first, others []*harness.Node) {
	c.t.Helper()
	text, err := os.ReadFile(docs + "offline-backups.md")
	named := regexp.MustCompile(`for example ([1-3]), ([1-3]), ([1-3])`).FindSubmatch(text)
	if named == nil {
		c.t.Fatalf("offline-backups.md does not name the order of the starts (%v)", err)
	}
	var order []*harness.Node
	for _, id := range named[1:] {
		order = append(order, c.Nodes[id[0]-'1'])
	}
	return order[:2], order[2:]
}

// Records go into a file and back into a new topic.
func TestRecordsAreCopiedToAFile(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.must("chronik topic create orders -p 6 && seq 2000 | chronik produce orders")
	read := func() string { return c.must("chronik consume orders -e -f '%p %o %T %v\\n' | sort") }
	blocks := append(section(t, "topic-exports.md", "## Export a topic"), section(t, "topic-exports.md", "## Import a topic")...)
	c.must(blocks[0])
	// A later copy replaces the first, but only if it is whole.
	c.must("echo later | chronik produce orders")
	want := read()
	c.must(blocks[0])
	if out, err := c.shell(`gzip() (ulimit -c 0 -f 1; command gzip "$@"); ` + blocks[0]); err == nil {
		t.Fatalf("the copy was not interrupted: %s", out)
	}
	c.must("chronik topic delete orders --execute")
	// A pipe hides that zcat fails, and produce can't tell that whole lines are missing.
	c.must("mv orders.json.gz whole && touch orders.json.gz; if (\n" + blocks[1] + "\n); then exit 1; fi; mv whole orders.json.gz")
	if out, err := c.shell(`set +o pipefail; zcat() { command zcat "$@" | head -n 9; return 1; }; ` + blocks[1]); err == nil {
		t.Errorf("a part of the records passes for all:\n%s", out)
	}
	c.must("chronik topic delete orders --execute")
	c.must(blocks[1])
	if got := read(); got != want {
		t.Errorf("%.300q, want %.300q", got, want)
	}
}

// The rehearsal on one machine, as it stands in the manual: what was written before is there after
// it.
func TestRehearsal(t *testing.T) {
	long.Test(t)
	t.Parallel()
	ports, err := freeport.Run(9)
	if err != nil {
		t.Fatal(err)
	}
	dir, address := t.TempDir(), fmt.Sprintf("127.0.0.1:%d", ports[0])
	shell := func(command string) *exec.Cmd {
		cmd := exec.Command("bash", "-e", "-c", command)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+filepath.Dir(serverBinary)+":"+os.Getenv("PATH"), "CHRONIK_BROKERS="+address)
		return cmd
	}
	ups := 0
	for line := range strings.Lines(section(t, "offline-backups.md", "## Test a restore")[0]) {
		line, _, _ = strings.Cut(strings.TrimSpace(line), "  #")
		line = strings.TrimRight(line, " &")
		if !strings.Contains(line, "cluster up") {
			if out, err := shell(line).CombinedOutput(); err != nil {
				t.Fatalf("%s: %v\n%s", line, err, out)
			}
			continue
		}
		up := shell(fmt.Sprintf("exec %s --kafka-port %d --raft-port %d --admin-port %d --wait %v", line, ports[0], ports[3], ports[6], bound))
		said, err := up.StdoutPipe()
		if err == nil {
			err = up.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = up.Process.Kill() })
		if first, err := bufio.NewReader(said).ReadString('\n'); !strings.Contains(first, "ready") {
			t.Fatalf("%s says %q (%v)", line, first, err)
		}
		do := "seq 100 | chronik produce orders"
		if ups++; ups == 2 {
			do = "chronik consume orders -e | cmp - <(seq 100)"
		}
		if out, err := shell(do).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", do, err, out)
		}
		if err := errors.Join(up.Process.Signal(os.Interrupt), up.Wait()); err != nil {
			t.Errorf("after Ctrl-C: %v", err)
		}
	}
	if ups != 2 {
		t.Errorf("the cluster was started %d times", ups)
	}
}

// The server follows symbolic links, by which an operator may move a directory to another disk. A
// copy must have the records, not the link.
func TestACopyFollowsSymbolicLinks(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	c.must("chronik topic create orders -p 1 -r 3 && seq 100 | chronik produce orders")
	c.Stop()
	n := c.Nodes[0]
	c.must("mkdir disk && for d in topics wal; do mv DIR/$d disk && ln -s $PWD/disk/$d DIR; done", "DIR", n.Dir)
	c.must("chronik log verify " + n.Dir)
	c.on(n, section(t, "offline-backups.md", "## Back up the data directories")[1])
	c.must("rm -r disk")
	c.put(n)
}

// A copy has records that ACLs and the data directory's mode keep from the machine's other users.
func TestOnlyTheirOwnerReadsCopies(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.must("chronik topic create orders -p 1 && echo secret | chronik produce orders")
	c.must("umask 022\n" + section(t, "topic-exports.md", "## Export a topic")[0])
	c.Stop()
	c.must("umask 022\n"+section(t, "offline-backups.md", "## Back up the data directories")[1], "/var/lib/chronik", c.Nodes[0].Dir)
	if out := c.must("find node-1.tar.gz orders.json.gz -perm -004"); out != "" {
		t.Errorf("every user can read:\n%s", out)
	}
}

// Unpacking over a cluster that still runs, or whose copy has failed, destroys its records.
func TestTheRehearsalStopsAtAFailedStep(t *testing.T) {
	t.Parallel()
	for _, failing := range []string{"chronik", "tar", "rm"} {
		script := "chronik() { echo; }; tar() { echo; }; rm() { echo; }\n" + failing + "() { echo failed; false; }\n"
		out, _ := exec.Command("bash", "-c", script+section(t, "offline-backups.md", "## Test a restore")[0]).CombinedOutput()
		if strings.TrimLeft(string(out), "\n") != "failed\n" {
			t.Errorf("it continues after %s has failed: %q", failing, out)
		}
	}
}

// The last good copy is needed most when the directory is damaged, or its disk is gone.
func TestABadDirectoryDoesNotReplaceTheLastCopy(t *testing.T) {
	long.Test(t)
	t.Parallel()
	c := start(t)
	c.must("chronik topic create orders -p 1 -r 3 && seq 100 | chronik produce orders")
	c.Stop()
	pack := section(t, "offline-backups.md", "## Back up the data directories")[1]
	c.on(c.Nodes[0], pack)
	want := c.must("cksum node-1.tar.gz")
	for _, fault := range []string{"rm /var/lib/chronik/wal/*.wal", "rm -r /var/lib/chronik/*"} {
		c.on(c.Nodes[0], fault)
		if _, err := c.shell(pack, "/var/lib/chronik", c.Nodes[0].Dir); err == nil || c.must("cksum node-1.tar.gz") != want {
			t.Errorf("the copy was replaced after %s", fault)
		}
	}
}
