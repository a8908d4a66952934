// Command queues is the client matrix' program for share groups. It starts a cluster of its own,
// which enforces ACLs, and runs the share consumers of all clients side by side through the same
// kills. ../README.md describes the cases.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// bound is the time for a case. It is only used up if something is wrong.
const bound = 7 * time.Minute

// client is a share consumer under test.
type client struct {
	name, version string
	command       func(brokers, group, topic string) []string
	acceptsAll    bool // it does not look at the jobs
}

func java(args ...string) []string {
	return append([]string{"java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"}, args...)
}

func command(ctx context.Context, line []string) *exec.Cmd {
	return exec.CommandContext(ctx, line[0], line[1:]...)
}

// clients returns the clients. Kafka's tools come first.
func clients() ([]*client, error) {
	python, kafka := filepath.Join(os.Getenv("CACHE"), "venv/bin/python"), os.Getenv("KAFKA_VERSION")
	confluent, err := exec.Command(python, "-c", `import confluent_kafka as c; print(f"{c.__version__} (librdkafka {c.libversion()[0]})", end="")`).Output()
	build, _ := debug.ReadBuildInfo()
	franz := build.Deps[slices.IndexFunc(build.Deps, func(m *debug.Module) bool { return m.Path == "github.com/twmb/franz-go" })]
	worker := func(line ...string) func(string, string, string) []string {
		return func(brokers, group, topic string) []string {
			return slices.Concat(line, []string{brokers, group, topic})
		}
	}
	return []*client{
		{name: "kafka-tools-share", version: kafka, acceptsAll: true, command: func(brokers, group, topic string) []string {
			return java("org.apache.kafka.tools.consumer.ConsoleShareConsumer",
				"--command-config", loginFile, "--bootstrap-server", brokers, "--group", group, "--topic", topic)
		}},
		{name: "kafka-clients-4.4-share", version: kafka, command: worker(java("Worker", loginFile)...)},
		{name: "franz-go-share", version: franz.Version[1:], command: worker(os.Args[0])},
		{name: "confluent-kafka-python-share", version: string(confluent), command: worker(python, "worker.py", user, password)},
	}, err
}

func main() {
	if len(os.Args) == 4 {
		log.Fatal(work(os.Args[1], os.Args[2], os.Args[3]))
	}
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	all, err := clients()
	if err != nil {
		return err
	}
	c := &cluster{}
	defer c.stop()
	if err := c.start(); err != nil {
		return err
	}
	try("queue", all, func(ctx context.Context) error { return c.queue(ctx, all, c.direct, "jobs-direct") })
	try("queue-one-address", all, func(ctx context.Context) error { return c.queue(ctx, all, c.front.Addr(), "jobs-front") })
	try("queue-ordered", all[1:], func(ctx context.Context) error {
		if err := c.ordered(ctx, all[1:], c.direct, "jobs-ordered-direct"); err != nil {
			return err
		}
		return c.ordered(ctx, all[1:], c.front.Addr(), "jobs-ordered-front")
	})
	// The console consumer stays in one endless poll, in which it does not hear of a refused group.
	try("queue-forbidden", all[1:], func(ctx context.Context) error { return c.forbidden(ctx, all[1:]) })
	try("share-groups-tool", all[:1], func(ctx context.Context) error {
		if err := c.administer(ctx, all[0], c.direct, "jobs-tool-direct"); err != nil {
			return err
		}
		return c.administer(ctx, all[0], c.front.Addr(), "jobs-tool-front")
	})
	return nil
}

// try runs a case if it is asked for, and prints its line for each client. They fail together.
func try(name string, clients []*client, do func(context.Context) error) {
	if !slices.Contains(strings.Fields(os.Getenv("CASES")), name) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), bound)
	defer cancel()
	result, detail := "ok", ""
	if err := do(ctx); err != nil {
		result, detail = "failed", fmt.Sprintf("%.2000s", err)
	}
	log.Println(name, result, detail)
	for _, c := range clients {
		line, _ := json.Marshal(map[string]string{"client": c.name, "version": c.version, "case": name, "result": result, "detail": detail})
		fmt.Printf("%s\n", line)
	}
}

// await repeats f until it succeeds.
func await(ctx context.Context, f func() error) error {
	tries := 0
	return poll.Every(100*time.Millisecond).Retry(ctx, func() error {
		err := f()
		tries++
		if err != nil && tries%50 == 0 {
			log.Println("waiting:", err)
		}
		return err
	})
}
