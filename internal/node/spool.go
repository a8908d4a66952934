package node

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/base/spool"
)

// leastSpoolBytes is the limit of the spool on small nodes. On larger ones it equals the memory limit.
const leastSpoolBytes = 1 << 30

// newSpool returns the spool for slow clients. It leaves the disk's reserve alone, like other work that can do without.
func (c *Core) newSpool() *spool.Spool {
	return spool.New(spool.Config{
		Dir:       c.cfg.DataDir,
		MaxBytes:  cmp.Or(c.cfg.Limits.SpoolBytes, max(c.cfg.Limits.MemoryLimit, leastSpoolBytes)),
		CheckDisk: func(bytes int64) error { return c.space.CheckCapacity(bytes, true) },
	})
}

func (c *Core) registerSpool(reg prometheus.Registerer) {
	metrics{reg: reg, subsystem: "server"}.counter("spooled_bytes_total",
		"Bytes of requests and responses that went through a temporary file, because slow clients held half of their memory.",
		func() float64 { return float64(c.spool.Total()) })
}
