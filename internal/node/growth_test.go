package node

import (
	"testing"

	"github.com/chronik-go/chronik/internal/config"
)

// A large node must not send a smaller peer more than that peer would have taken from its own clients.
func TestTheLimitsOfOneClientGrowOnlyWithExplicitSettings(t *testing.T) {
	for _, c := range []struct {
		memory                 int64
		flag, value            string
		produce, fetch, upload int64 // in MiB
	}{
		{4 << 30, "rack", "a", 16, 12, 128},
		{256 << 30, "rack", "a", 16, 12, 128},
		{256 << 30, "request-memory", "300MiB", 100, 12, 128},
		{256 << 30, "remote-memory", "1GiB", 16, 12, 512},
	} {
		cfg := config.Default()
		cfg.Set("remote-url", "file:bucket")
		cfg.Set(c.flag, c.value)
		cfg.Fit(config.Machine{Memory: c.memory})
		if produceBytes(cfg) != c.produce<<20 || fetchBytes(cfg) != c.fetch<<20 || uploadMemory(cfg) != c.upload<<20 {
			t.Errorf("%+v: got %d, %d and %d bytes", c, produceBytes(cfg), fetchBytes(cfg), uploadMemory(cfg))
		}
	}
}
