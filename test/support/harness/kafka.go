package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/testutil/freeport"
)

// NewKafka returns a cluster of Apache Kafka, which is not started yet, and its version. properties
// are lines for the brokers, and env has further variables for test/support/kafka/kafka.sh.
func NewKafka(ctx context.Context, dir string, nodes int, overTLS bool, properties string, env ...string) (c *Cluster, version string, err error) {
	script, err1 := InModule("test/support/kafka/kafka.sh")
	port, err2 := freeport.Run(12)
	if err := cmp.Or(err1, err2, os.MkdirAll(dir, 0o755)); err != nil {
		return nil, "", err
	}
	// A broker that leaves in Kafka's orderly way first asks the controllers, which end together
	// with the brokers here.
	properties = os.Getenv("KAFKA_PROPERTIES") + "\ncontrolled.shutdown.enable=false\n" + properties
	env = append(env, fmt.Sprint("KAFKA_PORT=", port[0]), fmt.Sprint("KAFKA_NODES=", nodes), "KAFKA_PROPERTIES="+properties)
	if c = new(Cluster); overTLS {
		if c.TLS, err = NewTLS(filepath.Join(dir, "certs"), nodes); err != nil {
			return nil, "", err
		}
		env = append(env, "KAFKA_TLS="+c.TLS.dir)
	}
	var said strings.Builder
	cmd := exec.CommandContext(ctx, "bash", script, "prepare", dir)
	cmd.Env, cmd.Stderr = append(os.Environ(), env...), &said
	out, err := cmd.Output()
	if err != nil {
		return nil, "", fmt.Errorf("%w\n%s%s", err, &said, out)
	}
	if _, why, skipped := strings.Cut(string(out), "SKIPPED, "); skipped {
		return nil, "", errors.New(strings.TrimSpace(why))
	}
	for i := 1; i <= nodes; i++ {
		if overTLS {
			c.TLS.Addrs = append(c.TLS.Addrs, addr(port[0]+5+i))
		}
		c.Nodes = append(c.Nodes, NewNode(Config{ID: i, Kafka: addr(port[0] + i - 1),
			Dir: filepath.Join(dir, fmt.Sprintf("data-%d", i)), LogFile: filepath.Join(dir, fmt.Sprintf("%d.log", i)),
			Command: slices.Concat([]string{"env"}, env, []string{"bash", script, "broker", dir, fmt.Sprint(i)})}))
	}
	return c, strings.TrimSpace(string(out)), nil
}

// Jars fetches the jars of a program in test/kafka/clients/jvm once, and returns their class path.
func Jars(ctx context.Context, program, version string) (string, error) {
	dir, err1 := InModule("test/kafka/clients/jvm/" + program)
	cache, err2 := os.UserCacheDir()
	if err := cmp.Or(err1, err2); err != nil {
		return "", err
	}
	cache = filepath.Join(cache, "chronik-clients", program)
	cmd := exec.CommandContext(ctx, "bash", "../jars.sh", "pom.xml", version)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "CACHE="+cache)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w\n%s", err, out)
	}
	return filepath.Join(cache, version, "*"), nil
}
