//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/chronik-go/chronik/test/support/harness"
)

// These paths are relative to the top of the checkout.
const (
	kafkaScript  = "test/support/kafka/kafka.sh"
	pythonScript = "test/kafka/clients/python/install-and-run.sh"
)

const pythonClient = "confluent-kafka-python"

// install fetches and builds what a table needs, because the trials reach no registry. Unless o
// names ready binaries, it builds them in dir.
func install(ctx context.Context, o *options, t table, dir string) error {
	if os.Geteuid() != 0 {
		return errors.New("run it as root, because it makes network namespaces")
	}
	if _, err := os.Stat(kafkaScript); err != nil {
		return fmt.Errorf("run it at the top of the checkout: %w", err)
	}
	packages := map[string]string{"ip": "iproute2", "tc": "iproute2", "nft": "nftables", "strace": "strace"}
	var steps [][]string
	if t.python {
		packages["python3"] = "Python 3.15"
		cache, err := pythonCache()
		if err != nil {
			return err
		}
		steps = append(steps, []string{"env", "CACHE=" + cache, "bash", pythonScript, pythonClient, "install"})
	}
	if t.java || strings.Contains(o.systems, kafka) {
		packages["javac"] = "JDK 25"
		packages["mvn"] = "Maven 3.10"
		steps = append(steps, []string{"bash", kafkaScript, "tool", "-version"})
	}
	for program, name := range packages {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("%s is missing: install %s", program, name)
		}
	}
	for _, step := range steps {
		if err := harness.RunContext(ctx, step[0], step[1:]...); err != nil {
			return err
		}
	}
	if o.bin != "" || o.systems == kafka {
		return nil
	}
	o.bin = dir
	_, err := harness.Build(ctx, dir, "chronik")
	return err
}

// pythonCache returns the folder of the virtual environment with librdkafka.
func pythonCache() (string, error) {
	cache, err := os.UserCacheDir()
	return filepath.Join(cache, "chronik-clients", pythonClient), err
}
