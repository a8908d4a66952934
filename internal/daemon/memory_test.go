package daemon

import (
	"testing"
	"testing/fstest"
)

func TestMachineMemory(t *testing.T) {
	const mib = 1 << 20
	file := func(s string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(s)} }
	meminfo := file("MemTotal:        4096000 kB\nMemFree:  1 kB\n")
	for name, c := range map[string]struct {
		root fstest.MapFS
		want int64
	}{
		"nothing to be read": {fstest.MapFS{}, 0},
		"a machine":          {fstest.MapFS{"proc/meminfo": meminfo}, 4000 * mib},
		"version 2": {fstest.MapFS{"proc/meminfo": meminfo, "proc/self/cgroup": file("0::/a/b\n"),
			"sys/fs/cgroup/a/b/memory.max": file("536870912\n"), "sys/fs/cgroup/a/memory.max": file("max\n")}, 512 * mib},
		"version 2, the group above is narrower": {fstest.MapFS{"proc/meminfo": meminfo, "proc/self/cgroup": file("0::/a/b\n"),
			"sys/fs/cgroup/a/b/memory.max": file("536870912\n"), "sys/fs/cgroup/a/memory.max": file("268435456\n")}, 256 * mib},
		"version 2 in a container": {fstest.MapFS{"proc/meminfo": meminfo, "proc/self/cgroup": file("0::/\n"),
			"sys/fs/cgroup/memory.max": file("536870912\n")}, 512 * mib},
		"version 1": {fstest.MapFS{"proc/meminfo": meminfo, "proc/self/cgroup": file("7:cpu,cpuacct:/x\n5:memory:/docker/y\n"),
			"sys/fs/cgroup/memory/docker/y/memory.limit_in_bytes": file("805306368\n")}, 768 * mib},
		"version 1, mounted at the container's root": {fstest.MapFS{"proc/meminfo": meminfo, "proc/self/cgroup": file("5:memory:/docker/y\n"),
			"sys/fs/cgroup/memory/memory.limit_in_bytes": file("805306368\n")}, 768 * mib},
		"version 1, unlimited": {fstest.MapFS{"proc/meminfo": meminfo, "proc/self/cgroup": file("5:memory:/\n"),
			"sys/fs/cgroup/memory/memory.limit_in_bytes": file("9223372036854771712\n")}, 4000 * mib},
		"garbage": {fstest.MapFS{"proc/meminfo": meminfo, "proc/self/cgroup": file("what\n0::\n::x:memory\n")}, 4000 * mib},
	} {
		if got := machineMemory(c.root); got != c.want {
			t.Errorf("%s: %d MiB, want %d", name, got/mib, c.want/mib)
		}
	}
}

func TestMemoryHighIsNotTheMemoryLimit(t *testing.T) {
	root := fstest.MapFS{
		"proc/meminfo":                  {Data: []byte("MemTotal: 4194304 kB\n")},
		"proc/self/cgroup":              {Data: []byte("0::/a/b\n")},
		"sys/fs/cgroup/a/b/memory.high": {Data: []byte("max\n")},
		"sys/fs/cgroup/a/memory.high":   {Data: []byte("536870912\n")},
	}
	if machineMemory(root) != 4<<30 || memoryHigh(root) != 512<<20 {
		t.Errorf("the limit is %d, and memory.high %d", machineMemory(root), memoryHigh(root))
	}
}

func TestDescriptorsAreRaisedToTheHardLimit(t *testing.T) {
	if raiseFiles() <= 0 {
		t.Skip("no such limit here")
	}
	if again := raiseFiles(); again != raiseFiles() || again < 3 {
		t.Errorf("%d descriptors", again)
	}
}

func TestMemoryIsReleasedOnceAfterABurst(t *testing.T) {
	var q quietHeap
	var allocated uint64
	for _, phase := range []struct {
		name                          string
		seconds, rate, heap, releases uint64 // in MiB
	}{
		{"small", 100, 0, 50, 0}, {"busy", 100, 50, 400, 0}, {"quiet", 1, 1, 400, 1}, {"released", 1, 1, 200, 0},
		{"grown again soon", 30, 1, 400, 0}, {"all of it is live", 600, 1, 400, 1},
	} {
		var releases uint64
		for range phase.seconds {
			if allocated += phase.rate << 20; q.tick(allocated, phase.heap<<20) {
				releases++
			}
		}
		if releases != phase.releases {
			t.Errorf("%s: %d releases, want %d", phase.name, releases, phase.releases)
		}
	}
}

func TestBufferedRecordsAllowNoMoreGarbage(t *testing.T) {
	for _, c := range []struct {
		live, buffered int64
		want           int
	}{
		{0, 0, 100}, // before the first collection
		{100, 0, 100},
		{100, 9, 100},
		{100, 50, 50},
		{100, 95, 30},
		{100, 400, 30}, // The buffers have grown since the last collection.
	} {
		if got := garbagePercent(c.live<<20, c.buffered<<20); got != c.want {
			t.Errorf("%d MiB live, %d buffered: %d %%, want %d", c.live, c.buffered, got, c.want)
		}
	}
}
