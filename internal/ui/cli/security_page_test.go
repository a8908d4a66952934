package cli

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/docpage"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// page types the commands of a page of the manual, in the order in which the page has them.
type page struct {
	t       *testing.T
	text    string
	exports string // what the commands until now have exported
	host    func(command string) string
}

// newPage reads a page. host makes commands for several machines fit this one.
func newPage(t *testing.T, name string, host func(string) string) *page {
	t.Helper()
	text, err := os.ReadFile(docpage.Path(t, "docs/"+name))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", filepath.Dir(bins.server)+":"+os.Getenv("PATH"))
	t.Setenv("CHRONIK_ADMIN_ADDR", "") // another test may use its port
	t.Chdir(t.TempDir())
	return &page{t: t, text: string(text), host: host}
}

// next returns the next block of commands below a heading, which must begin with start.
func (p *page) next(heading, start string) string {
	p.t.Helper()
	_, section, ok := strings.Cut(p.text, "\n"+heading+"\n")
	if !ok {
		section = p.text // it has been cut already
	}
	_, rest, ok := strings.Cut(section, "```sh\n")
	block, rest, end := strings.Cut(rest, "```\n")
	if !ok || !end || !strings.HasPrefix(strings.TrimSpace(block), start) {
		p.t.Fatalf("%s: the next commands do not begin with %q: %s", heading, start, block)
	}
	p.text = rest
	return p.host(regexp.MustCompile(`(?m)^ +`).ReplaceAllString(block, ""))
}

// typed runs commands in a shell, and returns what they print. They run as one that ends at the
// first error.
func (p *page) typed(commands string) (string, error) {
	for line := range strings.Lines(commands) {
		if strings.HasPrefix(line, "export ") {
			p.exports += line
		}
	}
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", p.exports+commands)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("%s\n%w: %s", commands, err, errs.String())
	}
	return out.String(), nil
}

// must runs commands that succeed.
func (p *page) must(commands string) string {
	p.t.Helper()
	out, err := p.typed(commands)
	if err != nil {
		p.t.Fatal(err)
	}
	return out
}

// server starts the server of a block, which the test ends.
func (p *page) server(commands string) *process {
	return run(p.t, "bash", "-euc", p.exports+strings.Replace(commands, "chronik-server", "exec chronik-server", 1))
}

// The commands of docs/security.md close a node, whose default port another test may use.
func TestCommandsThatCloseANode(t *testing.T) {
	port := fmt.Sprint(freePorts(t, 1))
	p := newPage(t, "security.md", func(s string) string { return s })
	t.Setenv("CHRONIK_KAFKA_ADDR", "ssl://localhost:"+port)
	t.Setenv("CHRONIK_BROKERS", "localhost:"+port)
	p.must(p.next("## Secure a node", "chronik cert ca"))
	server := p.server(p.next("## Secure a node", "chronik-server"))
	server.line()
	if got := p.must(p.next("## Secure a node", "export")); got != "1\n2\n3\n4\n5\n6\n7\n8\n9\n10\n" {
		t.Errorf("consumed %q", got)
	}
	if out, err := p.typed(p.next("## Secure a node", "chronik topic list")); err == nil || !strings.Contains(err.Error(), "--certs-dir") {
		t.Errorf("a command without a certificate: %s, %v", out, err)
	}
	// The server takes renewed certificates, here of another authority, at SIGHUP.
	p.must("chronik cert ca --replace\nchronik cert ca --forget\nchronik cert node 1 localhost --out ./certs\nchronik cert client alice\n")
	if err := server.cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	poll.NoError(t, bound, func() error {
		_, err := p.typed("chronik topic describe numbers --timeout 5s\n")
		return err
	})
	if err := server.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if code, _, stderr := server.code(); code != 0 {
		t.Errorf("exit %d, %s", code, stderr)
	}
}

// The same for a cluster that grows from that node. Ports of the loopback interface stand for the
// machines.
func TestCommandsThatCloseACluster(t *testing.T) {
	long.TestOrRace(t)
	var ports []string
	for i, first := 0, freePorts(t, 7); i < 7; i++ {
		ports = append(ports, fmt.Sprint(first+i))
	}
	node := 1
	p := newPage(t, "security.md", func(s string) string {
		s = strings.ReplaceAll(strings.Replace(s, "N=1", fmt.Sprintf("N=%d", node), 1), "h$N:9092", fmt.Sprintf("h%d:9092", node))
		s = strings.NewReplacer("0.0.0.0:9092", "127.0.0.1:"+ports[node], "0.0.0.0:5001", "127.0.0.1:"+ports[node+3]).Replace(s)
		for n := 1; n <= 3; n++ {
			s = strings.NewReplacer(fmt.Sprintf("h%d:9092", n), "127.0.0.1:"+ports[n], fmt.Sprintf("h%d:5001", n),
				"127.0.0.1:"+ports[n+3], fmt.Sprintf("h%d", n), "127.0.0.1").Replace(s)
		}
		return s
	})
	p.must("chronik cert ca\nchronik cert client alice\n")
	alone := run(t, bins.server, "--kafka-addr", "127.0.0.1:"+ports[0])
	alone.line()
	p.must("export CHRONIK_BROKERS=127.0.0.1:" + ports[0] + "\nseq 3 | chronik produce numbers\n")
	if err := alone.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	alone.code()

	const heading = "## Secure a cluster"
	p.must(p.next(heading, "chronik cert node"))
	before := p.text
	var servers []*process
	for node = 1; node <= 3; node++ {
		p.text = before
		start := p.next(heading, "N=1")
		if node > 1 { // on a machine of its own
			start = fmt.Sprintf("mkdir m%d\ncp -r node-%d m%d\ncd m%d\n", node, node, node, node) + start
		}
		servers = append(servers, p.server(start))
	}
	node = 1
	for _, s := range servers {
		s.line()
	}
	p.must(p.next(heading, "export"))
	p.must(p.next(heading, "chronik cert client billing"))
	poll.Until(t, bound, "the single node's topic has three replicas", func() bool {
		return regexp.MustCompile(`numbers +1 +3 `).MatchString(p.must("chronik topic list\n"))
	})
	if got := p.must("chronik consume numbers --until-end\n" +
		"chronik topic list\n"); !regexp.MustCompile(`^1\n2\n3\n(?s:.*)numbers +1 +3 (?s:.*)orders +6 +3 `).MatchString(got) {
		t.Errorf("the cluster has\n%s", got)
	}
	if got := p.must("chronik cert client bob\nchronik topic list --certs-dir ./bob\n"); strings.Contains(got, "numbers") {
		t.Errorf("bob, who may do nothing, sees\n%s", got)
	}
}

// The commands of docs/permissions.md give a node its first users.
func TestCommandsThatCreateTheFirstAdministrator(t *testing.T) {
	addr := fmt.Sprint("localhost:", freePorts(t, 1))
	p := newPage(t, "permissions.md", strings.NewReplacer("localhost:9092", addr).Replace)
	t.Setenv("CHRONIK_BROKERS", addr)
	p.must("chronik cert ca\nchronik cert node 1 localhost --out ./certs\n")
	const heading = "## The first administrator"
	p.server(p.next(heading, "(umask")).line()
	p.must(p.next(heading, "export"))
	if got := p.must("chronik user list\n"); !strings.Contains(got, "billing") {
		t.Errorf("the users are\n%s", got)
	}
}
