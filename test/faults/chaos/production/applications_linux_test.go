package production

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/test/support/harness"
)

// The applications are named after their client libraries, and so are their users and transactional ids.
const (
	java       = "java"
	librdkafka = "librdkafka"
	franzGo    = "franz-go"
)

var applications = []string{java, librdkafka, franzGo}

// clientGroup runs clients until it is stopped.
type clientGroup struct {
	t       *testing.T
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func newClientGroup(t *testing.T) *clientGroup {
	g := &clientGroup{t: t}
	g.ctx, g.cancel = context.WithCancel(t.Context())
	t.Cleanup(g.stop)
	return g
}

// start runs a client, which fails the test if it ends by itself.
func (g *clientGroup) start(name string, run func(context.Context) error) {
	g.running.Go(func() {
		err := run(g.ctx)
		if g.ctx.Err() == nil {
			g.t.Errorf("%s %s has a fatal error: %v", time.Now().Format(time.TimeOnly), name, err)
		}
	})
}

// stop kills the clients, and waits for them.
func (g *clientGroup) stop() {
	g.cancel()
	g.running.Wait()
}

// startApplications starts the three applications and the careless client.
func (p *profile) startApplications() {
	programs := map[string][]string{
		java:       p.javaCommand(),
		librdkafka: {p.installLibrdkafka(), "testdata/application.py"},
	}
	for name, command := range programs {
		p.clients.start(name, func(ctx context.Context) error { return p.runProgram(ctx, name, command) })
	}

	app := newGoApplication(p, franzGo)
	p.clients.start("franz-go's producer", app.produce)
	p.clients.start("franz-go's consumer", app.consume)
	p.clients.start("franz-go's transactions", app.transfer)
	p.clients.start("franz-go's worker", app.work)
	p.clients.start("the careless client", app.beCareless)
}

// javaCommand returns the command of the Java application, with further options of the JVM.
func (p *profile) javaCommand(options ...string) []string {
	jars, err := harness.Jars(p.t.Context(), "java", "4.4.0")
	harness.Check(p.t, err)

	jvm := []string{"java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", jars,
		"-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS"}
	return slices.Concat(jvm, options, []string{"testdata/Application.java"})
}

// installLibrdkafka returns a Python with the version of confluent-kafka that the client tests use.
func (p *profile) installLibrdkafka() string {
	script, err := harness.InModule("test/kafka/clients/python/install-and-run.sh")
	harness.Check(p.t, err)
	cache, err := os.UserCacheDir()
	harness.Check(p.t, err)

	const client = "confluent-kafka-python"
	cache = filepath.Join(cache, "chronik-clients", client)
	harness.Check(p.t, harness.Run("env", "CACHE="+cache, "bash", script, client, "install"))
	return filepath.Join(cache, "venv/bin/python")
}

// runProgram runs an application until ctx ends or it has a fatal error. Each line of its output is
// "ACTION TOPIC VALUE PARTITION OFFSET".
func (p *profile) runProgram(ctx context.Context, name string, command []string) error {
	log, err := os.Create(p.path(name + ".log"))
	if err != nil {
		return err
	}
	defer log.Close()

	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = append(os.Environ(), p.environment(name)...)
	cmd.Stderr = log
	output, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	for lines := bufio.NewScanner(output); lines.Scan(); {
		var what action
		var r record
		_, err := fmt.Sscan(lines.Text(), &what, &r.topic, &r.value, &r.partition, &r.offset)
		if err != nil {
			p.t.Errorf("%s says: %s", name, lines.Text())
			continue
		}
		p.report(name, what, r)
	}
	return cmd.Wait()
}

func (p *profile) report(application string, what action, r record) {
	if err := p.ledger.report(application, what, r, time.Now()); err != nil {
		p.t.Errorf("%s: %v", application, err)
	}
}

// pause waits, and returns false if ctx has ended.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
