//go:build unix

package table_test

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestARecreatedTopicStopsTheWriter(t *testing.T) {
	long.Test(t)
	w := newWorld(t)
	w.produce(2, 0, 1)
	p := w.spawn(write + "--every 50ms")
	w.awaitRows()
	p.signal(syscall.SIGSTOP)
	w.must("topic delete orders --execute")
	w.must("topic create orders -p 1")
	w.produce(5, 0)
	p.signal(syscall.SIGCONT)
	p.exits(1, "offset 2 in a topic with another id", "orders-1: the table has reached offset 2, but the partition does not exist")
	w.fails(write+"-e --continue-at table", "can't tell")
	w.catchUp("--continue-at start")
}

// The restore skips the lost offsets, so the writer's offsets are within the log.
func TestARestoreStopsTheWriter(t *testing.T) {
	long.Test(t)
	url := "file://" + t.TempDir()
	bucket := func(c *config.Node) { c.Remote.URL = url }
	w := newWorld(t, bucket)
	w.produce(2, 0, 1)
	w.catchUp("")
	before := w.lake.Table(name).Current().ID
	w.must("backup create monday --wait")
	w.produce(3, 0)
	p := w.spawn(write + "--every 50ms")
	w.awaitRows()

	p.signal(syscall.SIGSTOP)
	w.stop()
	w.start(vfs.NewMem(2), bucket, func(c *config.Node) { c.Remote.Restore, c.Remote.TakeOver = "monday", true })
	w.produce(5, 0, 1)
	p.signal(syscall.SIGCONT)
	const gap = "orders-0: offsets 2 to 4 are in the table, but the topic has lost or replaced them"
	p.exits(1, gap)
	w.fails(write+"-e", gap)
	w.catchUp("--continue-at table")

	w.lake.Rollback(name, before)
	w.want = append(w.want[:4], w.want[7:]...)
	w.catchUp("")

	w.must("topic delete orders --execute")
	w.must("topic restore orders --from monday --wait")
	w.lake.Rollback(name, before)
	w.want = w.want[:4]
	w.produce(1, 0, 1)
	w.fails(write+"-e", "another id")
	w.catchUp("--continue-at table")
}

// A copy of the data directory reuses the leader epochs too.
func TestARestoredDataDirectoryStopsTheWriter(t *testing.T) {
	long.Test(t)
	w := newWorld(t)
	w.produce(2, 0)
	w.stop()
	saved := w.disk.CrashClone(1)
	w.start(w.disk)
	w.produce(3, 0)
	p := w.spawn(write + "--every 50ms")
	w.awaitRows()

	p.signal(syscall.SIGSTOP)
	w.stop()
	w.start(saved)
	w.produce(5, 0)
	p.signal(syscall.SIGCONT)
	p.exits(1, "orders-0: records before offset 5 are in the table")
	w.fails(write+"-e --continue-at table", "can't tell")
	w.catchUp("--continue-at 0:2")
}

func TestAWriterContinuesOnAStandby(t *testing.T) {
	long.Test(t)
	for _, skip := range []string{"", "--skip 0"} {
		t.Run(skip, func(t *testing.T) {
			w := newWorld(t)
			links := t.TempDir()
			linked := func(c *config.Node) { c.LinksDir = links }
			check(t, os.WriteFile(filepath.Join(links, "main.properties"), fmt.Appendf(nil, "bootstrap.servers=%s\n", w.addr), 0o600))
			standby := &world{T: t, addr: freeAddr(t)}
			standby.start(vfs.NewMem(2), linked)
			w.produce(2, 0, 1)
			standby.must("link create main --topics orders --execute")
			poll.NoError(t, bound, func() error { return standby.try("consume orders -e", 0, "value3", "value4") })
			standby.stop()
			w.produce(3, 0)
			p := w.spawn(write + "--every 50ms")
			w.awaitRows()

			// The standby takes over the address, as after a change in DNS.
			p.signal(syscall.SIGSTOP)
			w.stop()
			check(t, os.Remove(filepath.Join(links, "main.properties")))
			w.start(standby.disk, linked)
			w.fails(write+"-e --continue-at table", "has not reached offset 5")
			w.must("link promote main --all --force --execute " + skip)
			w.produce(5, 0)
			p.signal(syscall.SIGCONT)
			p.exits(1, "another id", "--continue-at table")
			w.catchUp("--continue-at table")
			w.produce(1, 0, 1)
			w.catchUp("")
			w.must(status, "lag          0", "other_topic")
		})
	}
}
