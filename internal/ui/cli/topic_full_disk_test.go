package cli

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// The disk is full. The commands say so, and what to do.
func TestCommandsNameAFullDisk(t *testing.T) {
	long.TestOrRace(t)
	beside(t)
	disk := single(t)
	must(t, "", "topic", "create", "orders")
	must(t, "kept\n", "produce", "orders")
	disk.SetCapacity(disk.Used() + 100<<20)
	const full, remedy = "the disk of node 1 is full (", "Lower the retention of topics"
	var errs string
	poll.NoError(t, bound, func() error { // the node looks at its disk once a second
		var code int
		if code, _, errs = chronik(t, "refused\n", "produce", "orders", "--timeout", "3s"); code == 0 {
			return errors.New("the record was accepted")
		}
		return nil
	})
	if !strings.Contains(errs, full) || !strings.Contains(errs, remedy) {
		t.Errorf("produce says %q", errs)
	}
	if code, out, _ := chronik(t, "", "cluster", "status"); code == 0 || !strings.Contains(out, "FAULT: "+full) || !strings.Contains(out, remedy) {
		t.Errorf("status: code %d\n%s", code, out)
	}
	if out := must(t, "", "consume", "orders", "-e"); !strings.HasPrefix(out, "kept\n") {
		t.Errorf("consumed %q", out)
	}
}

// One file has all records of the topic, and the full disk takes no more that would end it.
func TestLowerRetentionFreesAFullDisk(t *testing.T) {
	beside(t)
	disk := single(t, func(c *config.Node) { c.Kafka["log.retention.check.interval.ms"] = "1000" })
	must(t, "", "topic", "create", "big", "-p", "1")
	must(t, strings.Repeat(strings.Repeat("x", 9999)+"\n", 600), "produce", "big", "-z", "none")
	disk.SetCapacity(disk.Used() + 100<<20)
	must(t, "", "topic", "alter", "big", "--set", "retention.bytes=1MiB", "--set", "segment.bytes=1MiB", "--execute")
	poll.NoError(t, bound, func() error {
		if size := bytesBelow(disk, "/data/topics/big"); size > 3<<20 {
			return fmt.Errorf("the topic takes %d bytes", size)
		}
		return nil
	})
	if out := must(t, "", "consume", "big", "-e"); len(out) < 1e6 {
		t.Errorf("only %d bytes are left", len(out))
	}
}

func bytesBelow(disk vfs.FS, path string) int64 {
	info, _ := disk.Stat(path) // a file may have gone
	entries, _ := disk.List(path)
	for _, e := range entries {
		info.Size += bytesBelow(disk, filepath.Join(path, e))
	}
	return info.Size
}

// The reserve is used up, so that coordinators refuse too. The commands for groups name the disk.
func TestCommandsForGroupsNameAFullDisk(t *testing.T) {
	long.Test(t)
	beside(t)
	disk := single(t)
	must(t, "a\nb\n", "produce", "orders")
	must(t, "", "consume", "orders", "-g", "shop", "-n", "1")
	disk.SetCapacity(disk.Used() + 10<<20)
	const full = "the disk of node 1 is full ("
	var errs string
	poll.NoError(t, bound, func() error { // the node looks at its disk once a second
		if _, _, errs = chronik(t, "", "group", "seek", "shop", "--to", "start", "--execute", "--timeout", "2s"); !strings.Contains(errs, full) {
			return fmt.Errorf("seek says %q", errs)
		}
		return nil
	})
	if strings.Contains(errs, "has members") {
		t.Errorf("seek says %q", errs)
	}
	brokers, _ := found.Load(t)
	consumer := run(t, "sh", "-c", `exec "$0" consume orders -g shop -n 1 --timeout 3s -b "$1" 2>&1`, bins.chronik, brokers.(string))
	for !strings.Contains(consumer.line(), "still waiting to join the group shop: "+full) {
	}
	disk.SetCapacity(disk.Used() + 1<<30)
	if code, out, _ := consumer.code(); code != 0 {
		t.Errorf("with space again: code %d, %s", code, out)
	}
}

// A group must not pass records that the command could not write.
func TestConsumeDoesNotCommitRecordsThatItCouldNotPrint(t *testing.T) {
	defer closeLeft(t, openLeft(t, filepath.Join(t.TempDir(), "data")))
	for topic, value := range map[string]string{"small": "x", "large": strings.Repeat("x", 30_000)} {
		must(t, "", "topic", "create", topic, "-p", "1")
		must(t, "first\n"+strings.Repeat(value+"\n", 4), "produce", topic)
		if Execute([]string{"consume", topic, "-g", topic, "-n", "4"}, strings.NewReader(""), fullDisk{}, io.Discard) != 1 {
			t.Errorf("%s: the code is not 1", topic)
		}
		if out := must(t, "", "consume", topic, "-g", topic, "-n", "1"); out != "first\n" {
			t.Errorf("%s: the group goes on with %.10q", topic, out)
		}
	}
}
