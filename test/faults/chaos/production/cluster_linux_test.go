package production

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/volume"
)

const (
	// bound limits every wait.
	bound = 5 * time.Minute
	// password is every user's at the start.
	password    = "a-long-password"
	memoryLimit = 1 << 30
)

var racks = []string{"zone-a", "zone-b", "zone-c"}

// machine is a server with its volume.
type machine struct {
	*harness.Node
	rack   string
	certs  string // the directory
	volume *volume.Volume
}

// cluster is a secured cluster. Only the test's goroutine may change it.
type cluster struct {
	t        *testing.T
	dir      string // has the CA, the bucket, the volumes and the logs
	name     string
	cli      string
	machines []*machine
	peers    []string
	// bootstrap has the Kafka address of each rack's first node. It does not change.
	bootstrap []string
}

// startCluster bootstraps a cluster with perRack consecutive node ids in each rack. dir must have the CA and the secrets.
func startCluster(t *testing.T, dir, name, cli, server string, perRack int, flags ...string) *cluster {
	c := &cluster{t: t, dir: dir, name: name, cli: cli}
	raftAddrs := harness.AddrsForTest(t, perRack*len(racks))
	for i, addr := range raftAddrs {
		c.peers = append(c.peers, fmt.Sprintf("%d@%s", i+1, addr))
	}

	for i, addr := range raftAddrs {
		m := c.addMachine(i+1, racks[i/perRack], addr, server, flags...)
		if i%perRack == 0 {
			c.bootstrap = append(c.bootstrap, m.Kafka)
		}
	}
	c.start(c.machines...)
	return c
}

// addMachine prepares a machine, without starting its server.
func (c *cluster) addMachine(id int, rack, raftAddr, server string, flags ...string) *machine {
	name := fmt.Sprintf("%s-%d", c.name, id)
	m := &machine{rack: rack, certs: c.path(name + ".certs")}
	addrs := harness.AddrsForTest(c.t, 2)
	m.Node = harness.NewNode(harness.Config{
		Bin: server, ID: id, Kafka: "sasl_ssl://" + addrs[0], Raft: raftAddr, Admin: addrs[1],
		Dir: c.path(name), LogFile: c.path(name + ".log"),
		Flags: append([]string{
			"--peers", strings.Join(c.peers, ","), "--rack", rack,
			"--certs-dir", m.certs, "--bootstrap-user-file", c.path("admins"),
			"--metrics-token-file", c.path("metrics.token"), "--trust-local=false",
			"--audit-log", c.path(name + ".audit"),
			"--memory-limit", fmt.Sprint(memoryLimit), "--auto-create-topics=false",
			"--remote-url", "file://" + c.path("bucket"),
			// With a small write-ahead log, this light load fills its cache and reuses its files within the hour.
			"--wal-file-bytes", "32MiB", "--wal-max-bytes", "96MiB", "--wal-cache-bytes", "8MiB",
		}, flags...),
		OnExit: func(err error) { c.t.Errorf("%s has exited: %v\n%s", name, err, m.Tail()) },
	})
	m.Kafka = addrs[0]

	c.issueCertificate(m)
	c.mountVolume(m)
	c.t.Cleanup(func() { c.destroy(m) })
	c.machines = append(c.machines, m)
	return m
}

func (c *cluster) issueCertificate(m *machine, flags ...string) {
	c.must("cert node %d 127.0.0.1 localhost --out %s %s", m.ID, filepath.Base(m.certs), strings.Join(flags, " "))
}

func (c *cluster) mountVolume(m *machine) {
	v, err := volume.Mount(m.Dir)
	harness.Check(c.t, err)

	m.volume = v
	harness.Check(c.t, v.SetLimits(volume.Narrow))
}

// destroy kills a server, and removes its volume.
func (c *cluster) destroy(m *machine) {
	m.Kill()
	if err := m.volume.Close(); err != nil {
		c.t.Error(err)
	}
}

// start starts servers together, and waits until they are ready.
func (c *cluster) start(machines ...*machine) {
	for _, m := range machines {
		harness.Check(c.t, m.Start())
	}
	for _, m := range machines {
		harness.Within(c.t, bound, m.AwaitReady)
	}
}

// stop stops servers together and gracefully.
func (c *cluster) stop(machines ...*machine) {
	ctx := harness.Context(c.t, bound)
	exits := make(chan error)
	for _, m := range machines {
		go func() { exits <- m.Terminate(ctx) }()
	}
	for range machines {
		if err := <-exits; err != nil {
			c.t.Errorf("a graceful stop has failed: %v", err)
		}
	}
}

func (c *cluster) inRack(rack string) []*machine {
	return slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return m.rack != rack })
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

// linesOfNodes returns the lines of the files with an extension, log or audit, of all nodes that the cluster ever had.
func (c *cluster) linesOfNodes(extension string) (lines []string) {
	files, err := filepath.Glob(c.path(c.name + "-*." + extension))
	harness.Check(c.t, err)

	for _, file := range files {
		text, err := os.ReadFile(file)
		harness.Check(c.t, err)

		// A node may be writing the last line.
		all := strings.Split(string(text), "\n")
		lines = append(lines, all[:len(all)-1]...)
	}
	return lines
}

// environment returns the variables with which the CLI and the applications connect as a user.
func (c *cluster) environment(user string) []string {
	return []string{
		"CHRONIK_BROKERS=" + strings.Join(c.bootstrap, ","),
		"CHRONIK_CLIENT_CERTS_DIR=" + c.path("ca"),
		"CHRONIK_USER=" + user,
		"CHRONIK_PASSWORD_FILE=" + c.path("password"),
	}
}

// run runs the CLI as a user, and returns its standard output.
func (c *cluster) run(user string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), bound)
	defer cancel()

	cmd := exec.CommandContext(ctx, c.cli, args...)
	cmd.Dir = c.dir
	cmd.Env = append(os.Environ(), c.environment(user)...)
	return harness.Output(cmd)
}

// must runs a command line as the super user. It must succeed at the first attempt.
func (c *cluster) must(format string, args ...any) string {
	c.t.Helper()
	return c.mustAs(admin, format, args...)
}

// mustAs is must for another user.
func (c *cluster) mustAs(user, format string, args ...any) string {
	c.t.Helper()
	out, err := c.run(user, strings.Fields(fmt.Sprintf(format, args...))...)
	harness.Check(c.t, err)
	return out
}

// await repeats a check until it passes.
func (c *cluster) await(check func() error) {
	c.t.Helper()
	poll.Every(2*time.Second).For(bound).NoError(c.t, check)
}

// awaitHealthy waits until the cluster's status has no fault, and returns it.
func (c *cluster) awaitHealthy() (status string) {
	c.t.Helper()
	c.await(func() (err error) {
		status, err = c.run(admin, "cluster", "status")
		return err
	})
	return status
}

// read returns all committed records of a topic. It reads as an application, which needs its password and its ACLs.
func (c *cluster) read(topic string) []record {
	c.t.Helper()
	out, err := c.run(franzGo, "consume", topic, "--until-end", "--isolation", "committed", "-f", `%v %p %o\n`)
	harness.Check(c.t, err)

	var records []record
	for line := range strings.Lines(out) {
		r := record{topic: topic}
		_, err := fmt.Sscan(line, &r.value, &r.partition, &r.offset)
		harness.Check(c.t, err)
		records = append(records, r)
	}
	return records
}
