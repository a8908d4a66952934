package cli

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/session"
)

func TestCommandsWaitAtTheConnectionLimitAndNameIt(t *testing.T) {
	const limit = 4
	single(t, func(c *config.Node) { c.Limits.MaxConnectionsPerAddr = limit })
	for range limit {
		conn, err := net.Dial("tcp", os.Getenv(session.BrokersVariable))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	poll.NoError(t, bound, func() error { // on a busy machine the node may need longer than the timeout
		code, _, errs := chronik(t, "", "topic", "list", "--timeout", "500ms")
		if code != 1 || strings.Contains(errs, "TLS") || !strings.Contains(errs, "within 500ms") || !strings.Contains(errs, "--max-connections-per-addr") {
			return fmt.Errorf("code %d: %s", code, errs)
		}
		return nil
	})
}

func TestAnIPv6AddressIsShownInBrackets(t *testing.T) {
	beside(t)
	l, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skip("this machine has no IPv6")
	}
	l.Close()
	single(t, func(c *config.Node) { c.KafkaAddr = "[::1]:0" })
	if out := must(t, "", "cluster", "status"); !strings.Contains(out, "[::1]:") {
		t.Error(out)
	}
}
