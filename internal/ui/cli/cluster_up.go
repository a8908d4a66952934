//go:build unix

package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/daemon"
	"github.com/chronik-go/chronik/internal/ui/procattr"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func clusterUpCommand() *cobra.Command {
	o := upOptions{}
	up := &cobra.Command{
		Use:   "up",
		Short: "Start a local multi-node cluster; Ctrl-C stops it",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return clusterUp(o, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	f := up.Flags()
	f.IntVar(&o.nodes, "nodes", 3, "the number of nodes")
	f.StringVar(&o.dir, "dir", "./chronik-cluster", "the directory for the nodes' data and logs; an existing cluster in it is restarted")
	f.IntVar(&o.kafkaPort, "kafka-port", 9092, "the Kafka port of the first node; the others use the ports that follow")
	f.IntVar(&o.raftPort, "raft-port", 5001, "the raft port of the first node")
	f.IntVar(&o.adminPort, "admin-port", 9644, "the admin port of the first node")
	f.IntVar(&o.registryPort, "schema-registry-port", 0, "enable the schema registry, with this port on the first node, such as 8081")
	f.IntVar(&o.httpPort, "http-port", 0, "enable the HTTP API for records and jobs, with this port on the first node, such as 8082")
	config.DurationVar(f, &o.wait, "wait", 30*time.Second, "how long to wait for all nodes to be ready")
	f.StringArrayVar(&o.extra, "server-flag", nil, "a flag for every server, such as --server-flag=--num-partitions=6; may be repeated")
	return up
}

type upOptions struct {
	nodes                          int
	dir                            string
	kafkaPort, raftPort, adminPort int
	registryPort                   int // 0 without a schema registry
	httpPort                       int // 0 without the HTTP gateway
	wait                           time.Duration
	extra                          []string
}

// child is a server process that is started again whenever it ends.
type child struct {
	id   int
	args []string
	log  string
	out  io.Writer
}

func clusterUp(o upOptions, out, errs io.Writer) error {
	if o.nodes < 1 || o.nodes > 9 {
		return errors.New("--nodes must be from 1 to 9")
	}
	exe, err := os.Executable()
	if err == nil {
		err = o.takenPort()
	}
	if err != nil {
		return err
	}
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer cancel()

	var peers, kafka, registries, gateways []string
	for i := range o.nodes {
		peers = append(peers, fmt.Sprintf("%d@127.0.0.1:%d", i+1, o.raftPort+i))
		kafka = append(kafka, fmt.Sprintf("127.0.0.1:%d", o.kafkaPort+i))
	}
	if err := clusterCertificates(o.dir, o.nodes); err != nil {
		return err
	}
	out = &lockedWriter{w: out}
	var wg sync.WaitGroup
	for i := range o.nodes {
		dir := filepath.Join(o.dir, fmt.Sprintf("node-%d", i+1))
		if err := os.MkdirAll(dir, 0o755); err != nil {
			cancel()
			wg.Wait()
			return err
		}
		c := &child{id: i + 1, out: out, log: filepath.Join(dir, "server.log"), args: append([]string{
			exe, "server",
			"--node-id", fmt.Sprint(i + 1), "--peers", strings.Join(peers, ","),
			"--raft-addr", fmt.Sprintf("127.0.0.1:%d", o.raftPort+i),
			"--kafka-addr", "plaintext://" + kafka[i],
			"--admin-addr", fmt.Sprintf("127.0.0.1:%d", o.adminPort+i),
			"--data-dir", filepath.Join(dir, "data"), "--certs-dir", filepath.Join(dir, "certs"),
		}, o.extra...)}
		if o.registryPort != 0 {
			addr := fmt.Sprintf("127.0.0.1:%d", o.registryPort+i)
			c.args, registries = append(c.args, "--schema-registry-addr", addr), append(registries, "http://"+addr)
		}
		if o.httpPort != 0 {
			addr := fmt.Sprintf("127.0.0.1:%d", o.httpPort+i)
			c.args = append(c.args, "--http-addr", addr)
			gateways = append(gateways, "http://"+addr)
		}
		wg.Go(func() { c.keep(ctx) })
	}
	quiet := session.Announce(errs, session.Always("the nodes to become ready; their logs are in "+o.dir))
	err = awaitReady(ctx, o)
	quiet()
	if err == nil {
		fmt.Fprintf(out, "chronik cluster ready: bootstrap servers %s, data and logs in %s (Ctrl-C stops it)\n", strings.Join(kafka, ","), o.dir)
		if registries != nil {
			fmt.Fprintf(out, "schema registry: %s\n", strings.Join(registries, ","))
		}
		if gateways != nil {
			fmt.Fprintf(out, "records over HTTP: %s\n", strings.Join(gateways, ","))
		}
		if !strings.Contains(strings.Join(o.extra, "="), "--console-access="+config.ConsoleOff) {
			fmt.Fprintf(errs, "console: http://localhost:%d\n", o.adminPort) // scripts read the lines of out
		}
		<-ctx.Done()
	} else if ctx.Err() != nil {
		err = nil // stopped before all nodes were ready
	}
	cancel()
	wg.Wait()
	return err
}

// takenPort returns an error if another program listens on a port that the cluster needs. Otherwise
// the servers would fail and be started again and again, and commands would connect to the other
// program.
func (o upOptions) takenPort() error {
	flags := map[int]string{} // by port
	for _, use := range []struct {
		flag  string
		first int
	}{{"kafka-port", o.kafkaPort}, {"raft-port", o.raftPort}, {"admin-port", o.adminPort},
		{"schema-registry-port", o.registryPort}, {"http-port", o.httpPort}} {
		for port := use.first; port != 0 && port < use.first+o.nodes; port++ {
			if other := flags[port]; other != "" {
				return fmt.Errorf("--%s and --%s both need port %d, because each node takes the next one: choose "+
					"ports at least %d apart", other, use.flag, port, o.nodes)
			}
			flags[port] = use.flag
			l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
			if err != nil {
				return fmt.Errorf("port %d can't be used (%w): stop the program that listens there, or choose other ports with --%s", port, err, use.flag)
			}
			if err := l.Close(); err != nil {
				return err
			}
		}
	}
	return nil
}

// clusterCertificates creates the cluster's CA, if it has none, and new certificates for its nodes, so
// that the connections between them are encrypted.
func clusterCertificates(dir string, nodes int) error {
	ca := filepath.Join(dir, "ca")
	p, err := readAuthority(ca)
	if errors.Is(err, fs.ErrNotExist) {
		if p, err = certs.NewAuthority("Chronik cluster", authorityValid); err == nil {
			err = certs.Save(ca, "ca", p)
		}
	}
	if err != nil {
		return err
	}
	a, err := certs.ReadAuthority(p)
	if err != nil {
		return fmt.Errorf("%s: %w", ca, err)
	}
	for id := 1; id <= nodes; id++ {
		node, err := a.Node(int32(id), []string{"localhost", "127.0.0.1", "::1"}, issuedValid)
		if err != nil {
			return err
		}
		if err := certs.Replace(filepath.Join(dir, fmt.Sprintf("node-%d", id), "certs"), "node", node, p.Certificate); err != nil {
			return err
		}
	}
	return nil
}

// awaitReady waits until every node reports that it is ready.
func awaitReady(ctx context.Context, o upOptions) error {
	ctx, cancel := context.WithTimeout(ctx, o.wait)
	defer cancel()
	client := &http.Client{Timeout: time.Second}
	for i := range o.nodes {
		url := fmt.Sprintf("http://127.0.0.1:%d/readyz", o.adminPort+i)
		says := "it does not answer"
		for {
			ready, answer := probeReady(ctx, client, url)
			if ready {
				break
			}
			if answer != "" {
				says = answer
			}
			select {
			case <-ctx.Done():
				return fmt.Errorf("node %d is not ready after %v (%s): see %s", i+1, o.wait, says,
					filepath.Join(o.dir, fmt.Sprintf("node-%d", i+1), "server.log"))
			case <-time.After(20 * time.Millisecond):
			}
		}
	}
	return nil
}

// probeReady asks a node whether it is ready. says is the first line of the response, if there is one, which names what
// the node is waiting for.
func probeReady(ctx context.Context, client *http.Client, url string) (ready bool, says string) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false, ""
	}
	res, err := client.Do(req)
	if err != nil {
		return false, ""
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, 1000))
	if err != nil {
		return false, ""
	}
	says, _, _ = strings.Cut(string(body), "\n")
	return res.StatusCode == http.StatusOK, says
}

// keep runs the process, and starts it again whenever it ends, until ctx ends. Then it asks the
// process to stop, and kills it if it takes too long.
func (c *child) keep(ctx context.Context) {
	runtime.LockOSThread() // the kernel ties a child's parent-death signal to the thread that started it
	defer runtime.UnlockOSThread()
	backoff := clock.Backoff{Min: 200 * time.Millisecond, Max: 5 * time.Second}
	pause := backoff.Min
	for {
		began := time.Now()
		var logged int64
		if info, err := os.Stat(c.log); err == nil {
			logged = info.Size()
		}
		err := c.run(ctx)
		if ctx.Err() != nil {
			return
		}
		// A server that can't start ends much sooner, and is started again after longer and longer
		// pauses.
		if time.Since(began) > 2*time.Second {
			pause = backoff.Min
		}
		why := reasonIn(c.log, logged)
		if why != "" {
			why = ": " + why
		}
		status := "exit status 0"
		if err != nil {
			status = err.Error()
		}
		fmt.Fprintf(c.out, "node %d ended (%s)%s; starting it again in %v (see %s)\n", c.id, status, why, pause, c.log)
		if clock.Sleep(ctx, clock.System{}, pause) != nil {
			return
		}
		pause = backoff.Next(pause)
	}
}

func (c *child) run(ctx context.Context) error {
	log, err := os.OpenFile(c.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, c.args[0], c.args[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = daemon.DrainTime + 5*time.Second
	// Ctrl-C reaches every process in the terminal's process group. With a group of its own, a
	// server is stopped once, by cmd.Cancel.
	cmd.SysProcAttr = procattr.Child()
	return cmd.Run()
}

type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}
