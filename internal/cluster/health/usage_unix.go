//go:build unix

package health

import (
	"syscall"
	"time"
)

// ProcessUsage returns the CPU time and the disk I/O bytes of this process.
func ProcessUsage() Usage {
	const blockBytes = 512
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return Usage{}
	}
	return Usage{
		Processor: time.Duration(u.Utime.Nano() + u.Stime.Nano()),
		DiskBytes: blockBytes * (uint64(u.Inblock) + uint64(u.Oublock)),
	}
}
