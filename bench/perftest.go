package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math"
	"os/exec"
	"strings"
	"time"

	"github.com/chronik-go/chronik/test/harness"
)

const (
	// perfTestInterval is how often kafka-producer-perf-test prints its progress.
	perfTestInterval = 5 * time.Second
	// perfTestWarmUp is how many of those lines do not count, because Java is still compiling.
	perfTestWarmUp = 2
)

// perfTest runs Kafka's kafka-producer-perf-test with the defaults of Java's producer.
func (b *bench) perfTest(ctx context.Context) error {
	if b.login != nil {
		return errors.New("does not work with -tls")
	}
	script, err := harness.InModule("test/kafka/kafka.sh")
	if err != nil {
		return err
	}
	topic, err := b.topic(ctx, b.partitions)
	if err != nil {
		return err
	}
	ctx, stop := context.WithTimeout(ctx, b.duration+5*time.Minute) // The jars may have to be fetched.
	defer stop()
	cmd := exec.CommandContext(ctx, "bash", script, "tool",
		"org.apache.kafka.tools.ProducerPerformance", "--bootstrap-server", strings.Join(b.brokers, ","), "--topic", topic,
		"--record-size", fmt.Sprint(b.size), "--num-records", fmt.Sprint(math.MaxInt32), "--throughput", "-1")
	var complaints strings.Builder
	cmd.Stderr = &complaints
	cmd.WaitDelay = time.Second
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = b.followPerfTest(bufio.NewScanner(out))
	stop()
	_ = cmd.Wait() // It was killed.
	if err != nil {
		return fmt.Errorf("%w\n%s", err, &complaints)
	}
	return nil
}

// followPerfTest reads the tool's output for -duration after its warm-up, and reports the result.
func (b *bench) followPerfTest(lines *bufio.Scanner) error {
	if _, err := recordsSent(lines, perfTestWarmUp); err != nil {
		return err
	}
	var records int64
	cpu, elapsed, _, err := b.usage(func() (err error) {
		records, err = recordsSent(lines, max(int(b.duration/perfTestInterval), 1))
		return err
	})
	if err != nil {
		return err
	}
	bytes := records * int64(b.size)
	speed, cost, busy := throughput(bytes, elapsed), cpuPerMB(cpu, bytes), cores(cpu, elapsed)
	b.report(fmt.Sprintf("kafka-producer-perf-test (%d B, %d partitions): %.1f MB/s; servers: %.1f cpu-ms/MB, %.2f cores",
		b.size, b.partitions, speed.value, cost.value, busy.value), speed, cost, busy)
	return nil
}

// recordsSent adds up the next reports of progress, and skips other lines.
func recordsSent(lines *bufio.Scanner, reports int) (total int64, err error) {
	for reports > 0 {
		if !lines.Scan() {
			return 0, errors.New("kafka-producer-perf-test has ended early; it needs Java 17 and Maven")
		}
		var records int64
		if _, err := fmt.Sscanf(lines.Text(), "%d records sent", &records); err == nil {
			total += records
			reports--
		}
	}
	return total, nil
}
