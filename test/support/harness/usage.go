package harness

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// Usage is the CPU time, memory and writing of processes.
type Usage struct {
	CPU     time.Duration
	RSS     int64 // bytes, at present
	PeakRSS int64
	// Written is the bytes that they have given to disks (write_bytes). Linux counts a whole folio
	// of the page cache for a change in it, so this overstates small, synced writes.
	Written int64
}

// UsageOf returns the sum for some processes, from /proc (Linux).
func UsageOf(pids ...int) (Usage, error) {
	var u Usage
	for _, pid := range pids {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return u, err
		}
		// The name of the command may contain spaces, so that fields are counted after its closing
		// parenthesis.
		f := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		for _, i := range []int{11, 12} { // utime, stime
			ticks, err := strconv.ParseInt(f[i], 10, 64)
			if err != nil {
				return u, err
			}
			u.CPU += time.Duration(ticks) * (time.Second / 100)
		}
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return u, err
		}
		io, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid)) // only for one's own processes
		for _, line := range strings.Split(string(status)+string(io), "\n") {
			name, value, _ := strings.Cut(line, ":")
			n, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(value), " kB"), 10, 64)
			if err != nil {
				continue
			}
			switch name {
			case "VmRSS":
				u.RSS += n << 10
			case "write_bytes":
				u.Written += n
			case "VmHWM":
				u.PeakRSS += n << 10
			}
		}
	}
	return u, nil
}
