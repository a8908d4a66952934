package upgrade

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/freeport"
)

// step is one command of a script, as the previous release documented it.
type step struct {
	args  string // separated by blanks
	input string
	exact bool // its output is always the same, including numbers
	fails bool // it must fail
	plans bool // it only shows a plan, which is an error from 0.9.0 on
	ends  bool // it concerns a move that may have ended before: an empty JSON list or that refusal is right too
	grows bool // a later release may print more lines, for example for new configs
	timed bool // from 0.9.0 on it has the columns TIME-LAG and STALLED
}

// script uses every command that talks to a cluster and that the previous release has, as people
// and their scripts do. PLAN and LINES stand for files, DIR for a folder, ADMIN for the admin
// address of a node, and REGISTRY for its schema registry.
func script(t *testing.T) []step {
	known := commands(t, older, nil)
	steps := slices.DeleteFunc([]step{
		{args: "cluster restart-ready 3 --wait"},
		{args: "topic create orders -p 3 -r 3 -c retention.ms=86400000 -c cleanup.policy=delete"},
		{args: "topic create dry -p 3 --dry-run"},
		{args: "topic create orders", fails: true},
		{args: "topic create spare other -p 1 --replication-factor 3"},
		{args: "topic list", exact: true},
		{args: "topic ls --internal"},
		{args: "produce orders -p 0", input: "one\ntwo\nthree\nfour\nfive\nsix\nseven\neight\n"},
		{args: "produce orders -K : -H from=script -H kind=test -z zstd -p 1", input: "a:1\nb:2\n"},
		{args: "produce orders -k key --file LINES --whole -p 2"},
		{args: "produce orders -k key -f LINES -z lz4 --partition 2"},
		{args: "consume orders -p 0 --until-end", exact: true},
		{args: "consume orders -p 0 --from +2 -n 2", exact: true},
		{args: "consume orders -p 0 --from -3 -e", exact: true},
		{args: "consume orders -p 0 --from 4 -n 1", exact: true},
		{args: "consume orders -p 1 --from 1h -e -v"},
		{args: "consume orders -p 1 -e -o json"},
		{args: "consume orders -g readers -n 13"},
		{args: "topic describe orders"},
		{args: "topic describe orders --all-configs -o json", grows: true},
		{args: "topic alter orders --set segment.ms=3600000 --unset retention.ms --append cleanup.policy=compact --dry-run", grows: true},
		{args: "topic alter orders --set segment.ms=3600000 --unset retention.ms"},
		{args: "topic alter orders --append cleanup.policy=compact"},
		{args: "topic alter orders --subtract cleanup.policy=compact"},
		{args: "topic grow orders --partitions 4 --dry-run", grows: true},
		{args: "topic grow orders --partitions 4"},
		{args: "topic trim orders --before 3 --partition 0", exact: true},
		{args: "consume orders -p 0 -e", exact: true},
		{args: "group list"},
		{args: "group ls --type classic --state Empty"},
		{args: "group describe readers", timed: true},
		{args: "group offsets readers"},
		{args: "group lag readers"},
		{args: "group seek readers --to start -t orders", plans: true},
		{args: "group seek readers --to start -t orders -p 0 --execute", exact: true},
		{args: "group seek readers --by 1 -t orders -p 0 --execute", exact: true},
		{args: "group offsets readers -o json"},
		{args: "group delete-offsets readers -t orders", fails: true}, // it only shows them without --execute
		{args: "group delete readers"},
		{args: "group list", exact: true},
		{args: "reassign plan orders --to 1,2,3"},
		{args: "reassign start --plan PLAN --throttle 10MiB --wait"},
		{args: "reassign start --topic spare --partition 0 --replicas 2,3"},
		{args: "reassign throttle 20MiB", ends: true},
		{args: "reassign throttle none"},
		{args: "reassign status -o json", ends: true},
		{args: "reassign cancel -t spare", ends: true},
		{args: "cluster elect spare"},
		{args: "cluster elect"},
		{args: "cluster remove 3", fails: true}, // the node is running
		{args: "cluster balance --pause"},
		{args: "cluster balance --resume"},
		{args: "cluster explain orders 0"},
		{args: "cluster drain 3 --cancel"},
		{args: "cluster audit", fails: true, grows: true}, // the cluster is open
		{args: "config alter brokers --set log.retention.ms=3d --dry-run", grows: true},
		{args: "config alter brokers --set log.retention.ms=3d"},
		{args: "config show brokers log.retention.ms", exact: true},
		{args: "config alter brokers --unset log.retention.ms"},
		{args: "user create ann --from LINES"},
		{args: "user list", exact: true},
		{args: "acl mode trial"},
		{args: "acl allow ann read,describe --topic orders --group readers"},
		{args: "acl deny ann write --topic orders"},
		{args: "acl list", exact: true},
		{args: "acl remove ann"},
		{args: "acl mode off"},
		{args: "quota set user:ann produce=10MiB fetch=20MiB"},
		{args: "quota list", exact: true},
		{args: "quota set user:ann produce=none fetch=none"},
		{args: "user delete ann"},
		{args: "policy set ord --owner shop --max-partitions 6 --max retention.ms=1d", exact: true},
		{args: "policy list", exact: true},
		{args: "policy describe ord -o json", exact: true},
		{args: "policy delete ord", exact: true},
		{args: "client list --client-id nobody", exact: true},
		{args: "txn list"},
		{args: "txn find-hanging"},
		{args: "txn describe payments-1", fails: true},
		{args: "txn abort payments-1", fails: true},
		{args: "cert ca --ca-dir DIR/ca"},
		{args: "cert node 1 localhost --ca-dir DIR/ca --out DIR/node", grows: true},
		{args: "cert client ann --ca-dir DIR/ca --out DIR/ann", grows: true},
		{args: "cert revoke ann --ca-dir DIR/ca"},
		{args: "schema register orders-value - --type avro --registry REGISTRY", input: avroSchema(1), exact: true},
		{args: "schema check orders-value - --type avro --registry REGISTRY", input: avroSchema(2), exact: true},
		{args: "schema check orders-value - --type avro --registry REGISTRY", input: `"string"`, fails: true},
		{args: "schema register orders-value - --type avro --registry REGISTRY -o json", input: avroSchema(2), exact: true},
		{args: "schema compatibility orders-value --set full --registry REGISTRY", exact: true},
		{args: "schema show --id 1 --registry REGISTRY", exact: true},
		{args: "schema delete orders-value 1 --registry REGISTRY", exact: true},
		{args: "schema list orders-value --deleted --registry REGISTRY", exact: true},
		{args: "cluster abandon-disk 3 --execute", fails: true}, // the node has its disk
		{args: "ready --admin-addr ADMIN"},
		{args: "topic delete spare other", exact: true},
		{args: "topic delete spare", fails: true},
		{args: "topic list -o json"},
	}, func(s step) bool { // a later release has brought it
		name, rest, _ := strings.Cut(s.args, " ")
		second, _, _ := strings.Cut(rest, " ")
		return !known[name] && !known[name+" "+second] && second != "ls"
	})
	return append(steps, queueScript...)
}

const queueFile = `
cluster: {configs: {authorizer.mode: trial}}
topics:
  - {name: mails, partitions: 1}
  - {name: dlq.mails, partitions: 1, configs: {errors.deadletterqueue.group.enable: true}}
groups:
  - {name: senders, configs: {share.auto.offset.reset: earliest, errors.deadletterqueue.topic.name: dlq.mails}}
acls:
  - {principal: shop, allow: write, topic: mails}
`

// queueScript creates a queue from a cluster file, and requeues a rejected job.
var queueScript = []step{
	{args: "apply -f - --check", input: queueFile, exact: true, fails: true},
	{args: "apply -f - -o json", input: queueFile, exact: true, plans: true},
	{args: "apply -f - --execute", input: queueFile, exact: true},
	{args: "produce mails", input: "ann\n"},
	{args: "consume mails --share senders --count 1 --ack reject", exact: true},
	{args: "consume dlq.mails --from start --count 1"},
	{args: "group requeue senders --execute"},
	{args: "consume mails --until-end", exact: true},
	{args: "export"},
}

// needExecute are the commands to which the upgrade from 0.8.0 adds --execute.
var needExecute = []string{
	"topic alter", "topic delete", "topic grow", "topic restore", "topic trim", "group delete", "config alter",
	"backup delete", "cluster remove", "user create", "user delete", "acl mode", "acl remove", "policy delete", "txn abort",
}

// upgradeScript takes that step for one command.
func upgradeScript(args []string) []string {
	if len(args) > 2 && args[0]+" "+args[1] == "cert revoke" { // The script copies the file, as it must for nodes of 0.8.0.
		return append(slices.Clone(args), "--offline")
	}
	if len(args) < 2 || !slices.Contains(needExecute, args[0]+" "+args[1]) {
		return args
	}
	return append(slices.Clone(args), "--execute")
}

// alone are the commands that the script leaves out, because they need no cluster or start their
// own, or because their output depends on the moment or the build.
var alone = []string{"cluster up", "completion bash", "completion fish", "completion powershell",
	"completion zsh", "cluster status", "help", "log dump", "log verify",
	"backup create", "backup delete", "backup list", "backup verify", "topic restore", // test/features/runbooks has a bucket for these
	"link adopt", "link create", "link delete", "link pause", "link promote", "link resume", "link status", "link verify", // and a second cluster for these
	"login", "logout", "token", "whoami", "table status", "table write", "table write-all", // sso_test.go and tables_test.go have these
	"debug bundle", "profile delete", "profile list", "profile set", "profile use", "recover", "server", "sim", "version"}

// play runs the script with the chronik command of a release, and returns the output of each step
// without what differs from run to run.
func (c *cluster) play(b *build, steps []step) []string {
	c.t.Helper()
	dir := c.t.TempDir()
	files := strings.NewReplacer("PLAN", filepath.Join(dir, "plan.json"), "LINES", filepath.Join(dir, "lines"), "DIR", dir, "ADMIN", c.Nodes[0].Admin,
		"REGISTRY", registryURL(c.Nodes[0]))
	for name, content := range map[string]string{"lines": "first\nsecond\n",
		"plan.json": `{"version":1,"partitions":[{"topic":"orders","partition":0,"replicas":[3,1,2]},{"topic":"orders","partition":1,"replicas":[1,2]}]}`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			c.t.Fatal(err)
		}
	}
	var out []string
	for _, s := range steps {
		printed, err := c.command(b, s.input, strings.Fields(files.Replace(s.args))...)
		if s.ends && err != nil && moveHasEnded.MatchString(err.Error()) {
			printed, err = "[]\n", nil
		}
		s.fails = s.fails || s.plans && b == newer
		if (err != nil) != s.fails {
			c.t.Errorf("%s with %s: chronik %s: %v (to be refused: %v)", c.versions(), b.name, s.args, err, s.fails)
		}
		if s.timed && b == newer {
			printed = timeColumns.ReplaceAllString(printed, "$1$2")
		}
		if printed = strings.ReplaceAll(printed, dir, "DIR"); !s.exact {
			printed = shape(printed)
		}
		out = append(out, fmt.Sprintf("chronik %s\n%s", s.args, printed))
	}
	return out
}

// timeColumns matches a line of nine columns, and captures all but the seventh and the eighth.
var timeColumns = regexp.MustCompile(`(?m)^((?:\S+ +){6})\S+ +\S+ +(\S+)$`)

var moveHasEnded = regexp.MustCompile("nothing is moving|NO_REASSIGNMENT_IN_PROGRESS")

var (
	drawn  = regexp.MustCompile(`"id": ?"[^"]*"|\bid [\w-]{22}|\S*[0-9a-f]{8}-[0-9a-f]{4}-\S*`)
	digits = regexp.MustCompile(`-?\d[\d.:TZ,]*`)
	pages  = regexp.MustCompile(`docs/[a-z-]+\.md`)
	blanks = regexp.MustCompile(` +`)
)

// shape removes from a text what differs from run to run: random ids, numbers, the column widths
// that depend on them, and the order of lines. Advice may name another page of the manual.
func shape(text string) string {
	text = pages.ReplaceAllString(text, "PAGE")
	text = blanks.ReplaceAllString(digits.ReplaceAllString(drawn.ReplaceAllString(text, "ID"), "N"), " ")
	lines := strings.Split(text, "\n")
	slices.Sort(lines)
	return strings.Join(slices.Compact(lines), "\n")
}

// TestCommandsAndScriptsGoOn runs the script with the previous release's command against the
// servers of both releases, and with this build's command. Each step must do and print the same.
func TestCommandsAndScriptsGoOn(t *testing.T) {
	needsRolling(t)
	steps := script(t)
	start := func(b *build) *cluster {
		c := newCluster(t, b)
		c.addRegistry()
		c.own = registryFlags
		c.startAll()
		return c
	}
	want := start(older).play(older, steps)
	for _, b := range []*build{older, newer} {
		got := start(newer).play(b, steps)
		for i := range want {
			empty := fmt.Sprintf("chronik %s\n%s", steps[i].args, shape("[]\n"))
			if got[i] != want[i] && !(steps[i].grows && contains(got[i], want[i])) && !(steps[i].ends && (got[i] == empty || want[i] == empty)) {
				t.Errorf("with the command of %s against servers of this build:\n%s\nit was\n%s", b.name, got[i], want[i])
			}
		}
	}
	known := commands(t, older, nil)
	for _, path := range slices.Sorted(maps.Keys(known)) {
		if !slices.Contains(alone, path) && !slices.ContainsFunc(steps, func(s step) bool { return strings.HasPrefix(s.args+" ", path+" ") }) {
			t.Errorf("the previous release has the command %q, and the script does not use it", path)
		}
	}
}

// contains reports whether a text has every line of another one.
func contains(text, lines string) bool {
	have := strings.Split(text, "\n")
	for line := range strings.SplitSeq(lines, "\n") {
		if !slices.Contains(have, line) {
			return false
		}
	}
	return true
}

var listedCommand = regexp.MustCompile(`(?m)^  ([a-z-]+) +\S`)

// commands lists the commands that do something, as --help tells them.
func commands(t *testing.T, b *build, path []string) map[string]bool {
	t.Helper()
	out, err := exec.Command(b.chronik, append(slices.Clone(path), "--help")...).CombinedOutput()
	if err != nil {
		t.Fatalf("chronik %s --help (%s): %v\n%s", strings.Join(path, " "), b.name, err, out)
	}
	_, list, group := strings.Cut(string(out), " Commands:\n")
	if !group {
		return map[string]bool{strings.Join(path, " "): true}
	}
	all := map[string]bool{}
	list, _, _ = strings.Cut(list, "\nFlags:")
	for _, m := range listedCommand.FindAllStringSubmatch(list, -1) {
		if path == nil && m[1] == "help" {
			continue
		}
		maps.Copy(all, commands(t, b, append(slices.Clone(path), m[1])))
	}
	return all
}

// TestLocalClusterGoesOn starts a cluster with "chronik cluster up" of the previous release, and
// continues it with that of this build.
func TestLocalClusterGoesOn(t *testing.T) {
	needsRolling(t)
	ports, err := freeport.Run(9)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	brokers := fmt.Sprintf("127.0.0.1:%d", ports[0])
	chronik := func(b *build, input string, args ...string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), bound)
		defer cancel()
		cmd := exec.CommandContext(ctx, b.chronik, append(args, "--brokers", brokers)...)
		cmd.Stdin = strings.NewReader(input)
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("chronik %s (%s): %v", strings.Join(args, " "), b.name, err)
		}
		return string(out)
	}
	up := func(b *build, use func()) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), bound)
		defer cancel()
		cmd := exec.CommandContext(ctx, b.chronik, "cluster", "up", "--nodes", "3", "--dir", dir,
			"--kafka-port", fmt.Sprint(ports[0]), "--raft-port", fmt.Sprint(ports[3]),
			"--admin-port", fmt.Sprint(ports[6]), "--wait", bound.String(), "--server-flag=--num-partitions=2")
		log, err := os.Create(filepath.Join(t.TempDir(), "up"))
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		cmd.Stdout, cmd.Stderr = log, log
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		cmd.WaitDelay = 20 * time.Second
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		for ready := false; !ready; {
			probe := exec.CommandContext(ctx, b.chronik, "topic", "list", "--brokers", brokers, "--timeout", "1s")
			ready = probe.Run() == nil
			if ctx.Err() != nil {
				said, _ := os.ReadFile(log.Name())
				t.Fatalf("chronik cluster up (%s) does not serve: %s", b.name, said)
			}
		}
		use()
		cancel() // Ctrl-C
		var exit *exec.ExitError
		if err := cmd.Wait(); err != nil && !errors.Is(err, context.Canceled) && !errors.As(err, &exit) {
			t.Fatalf("chronik cluster up (%s): %v", b.name, err)
		}
	}
	up(older, func() { chronik(older, "kept\n", "produce", "lines", "-p", "1") })
	up(newer, func() {
		chronik(newer, "more\n", "produce", "lines", "-p", "1")
		if got := chronik(older, "", "consume", "lines", "--until-end"); got != "kept\nmore\n" {
			t.Errorf("the topic holds %q", got)
		}
	})
}
