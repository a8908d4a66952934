//go:build unix

package daemon

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"io/fs"
	"os"
	"path"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/node"
)

// collector tells the garbage collector how much memory the node should use, so that it collects
// the garbage of a burst soon. Nothing fails when the process uses more. GOMEMLIMIT, if set, wins.
type collector struct {
	cfg  *config.Node
	held atomic.Int64 // the memory that compaction's keys and idempotent producers take at the moment

	running atomic.Pointer[node.Node] // nil until it is open
	percent int                       // the last one that pace has set; 0 if there was none
}

// hold stores a new value of held, and adjusts the runtime's memory limit.
func (c *collector) hold(bytes int64) {
	c.held.Store(bytes)
	c.adjust()
}

func (c *collector) adjust() {
	if os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	debug.SetMemoryLimit(c.cfg.MemoryGoal(c.held.Load(), liveHeap()))
}

func liveHeap() int64 {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	return int64(live[0].Value.Uint64())
}

// pace keeps buffered records from raising the amount of garbage that the collector tolerates. Their pages are reused,
// and need no scanning. GOGC, if set, wins.
func (c *collector) pace() {
	n := c.running.Load()
	if n == nil || os.Getenv("GOGC") != "" {
		return
	}

	if percent := garbagePercent(liveHeap(), n.Buffered()); percent != cmp.Or(c.percent, 100) {
		c.percent = percent
		debug.SetGCPercent(percent)
	}
}

// garbagePercent returns the GOGC that allows as much garbage as there are live bytes outside the buffers. It changes in
// steps of ten, because each change stops the world.
func garbagePercent(live, buffered int64) int {
	tenths := 10 - 10*buffered/max(live, 1)
	return 10 * int(max(tenths, 3))
}

// follow adjusts the runtime's memory limit to the live heap every second, until ctx ends. The returned function waits
// for the goroutine to exit.
func (c *collector) follow(ctx context.Context) (wait func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		t := time.NewTicker(time.Second)
		defer t.Stop()
		var q quietHeap
		for {
			select {
			case <-t.C:
				c.adjust()
				c.pace()
				if q.tick(readHeap()) {
					debug.FreeOSMemory()
				}
			case <-ctx.Done():
				return
			}
		}
	}()
	return func() { <-done }
}

// quietHeap detects the end of a burst, such as a start with many partitions. A quiet process would
// collect that garbage only minutes later, and then keep the memory.
type quietHeap struct {
	allocated uint64 // at the last tick
	least     uint64 // the smallest heap since the last release
	pause     int    // ticks until the next release
}

// tick is called every second with the results of readHeap, and says whether to release memory.
func (q *quietHeap) tick(allocated, heap uint64) bool {
	const quietBytes, burstBytes = 8 << 20, 128 << 20
	quiet := allocated-q.allocated < quietBytes
	q.allocated = allocated
	q.least = min(q.least, heap)
	q.pause--
	if !quiet || q.pause > 0 || heap < q.least+burstBytes {
		return false
	}
	q.least = heap
	q.pause = 60
	return true
}

// readHeap returns the bytes that were ever allocated, and those that the runtime holds.
func readHeap() (allocated, heap uint64) {
	s := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(s)
	return s[0].Value.Uint64(), s[1].Value.Uint64() - s[2].Value.Uint64()
}

// machine returns the resources that this process may use.
func machine() config.Machine {
	root := os.DirFS("/")
	return config.Machine{Memory: machineMemory(root), MemoryHigh: memoryHigh(root), Files: raiseFiles()}
}

// machineMemory returns the memory of the machine, or the lowest limit of the control groups
// (version 1 or 2) that contain the process; 0 if both are unknown.
func machineMemory(root fs.FS) int64 {
	return lowerLimit(memTotal(root), controlGroupLimit(root, "memory.limit_in_bytes", "memory.max"))
}

// memoryHigh returns the lowest memory.high of the control groups that contain the process, or 0. Version 1 has none.
func memoryHigh(root fs.FS) int64 { return controlGroupLimit(root, "", "memory.high") }

// lowerLimit returns the lower of two limits, of which 0 stands for none.
func lowerLimit(a, b int64) int64 {
	if a <= 0 || b <= 0 {
		return max(a, b, 0)
	}
	return min(a, b)
}

// controlGroupLimit returns the lowest number in a file of the memory controller, among the control groups that contain
// the process, or 0. The file has one name in version 1, and another in version 2.
func controlGroupLimit(root fs.FS, version1, version2 string) (least int64) {
	groups, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return 0
	}

	for _, line := range strings.Split(string(groups), "\n") {
		parts := strings.SplitN(line, ":", 3) // hierarchy, controllers, path
		if len(parts) != 3 {
			continue
		}
		dir := "sys/fs/cgroup"
		name := version2
		if parts[1] != "" {
			if version1 == "" || !strings.Contains(","+parts[1]+",", ",memory,") {
				continue
			}
			dir = "sys/fs/cgroup/memory"
			name = version1
		}
		// In some namespaces this is the path on the host, which does not exist here: fileNumber
		// returns 0 for files that it can't read.
		for at := path.Clean("/" + parts[2]); ; at = path.Dir(at) {
			least = lowerLimit(least, fileNumber(root, path.Join(dir, at, name)))
			if at == "/" {
				break
			}
		}
	}
	return least
}

func memTotal(root fs.FS) int64 {
	b, err := fs.ReadFile(root, "proc/meminfo")
	if err != nil {
		return 0
	}
	for lines := bufio.NewScanner(bytes.NewReader(b)); lines.Scan(); {
		if f := strings.Fields(lines.Text()); len(f) == 3 && f[0] == "MemTotal:" && f[2] == "kB" {
			n, _ := strconv.ParseInt(f[1], 10, 64)
			return n << 10
		}
	}
	return 0
}

// fileNumber reads a number from a file of a control group. It returns 0 for "max" and for anything
// else that is not a number.
func fileNumber(root fs.FS, name string) int64 {
	b, err := fs.ReadFile(root, name)
	if err != nil {
		return 0
	}
	n, _ := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	return n
}
