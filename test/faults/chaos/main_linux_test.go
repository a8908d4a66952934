package chaos

import (
	"fmt"
	"os"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/testenv"
	"github.com/chronik-go/chronik/test/support/harness"
)

var (
	serverBinary string
	isolated     bool // it runs in namespaces of its own, and may mount disks and set up cables
)

func TestMain(m *testing.M) {
	if bin := os.Getenv(envIsolated); bin != "" {
		if err := enterIsolation(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(notIsolated)
		}
		serverBinary, isolated = bin, true
		os.Exit(m.Run())
	}
	os.Exit(harness.RunTests(m, func(bin string) {
		serverBinary = bin
		if testenv.Duration(0) == 0 {
			return
		}
		code, err := isolate(bin)
		if err == nil {
			os.Exit(code)
		}
		fmt.Printf("no namespaces here, so no cables to pull and no disks to fill, everything else is broken all the same: %v\n", err)
	}))
}
