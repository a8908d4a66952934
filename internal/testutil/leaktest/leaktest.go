// Package leaktest detects goroutines that a package's tests leak.
package leaktest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// gracePeriod is how long unowned goroutines (a fake that is still responding, a client library
// that is closing a connection) may take to exit after the last test. A leaked goroutine never
// exits, and goleak's default of a fraction of a second is too short on a busy machine.
const gracePeriod = 30 * time.Second

// Main runs a package's tests as its TestMain, and fails if they leave goroutines behind.
func Main(m *testing.M) {
	code := m.Run()
	if code == 0 {
		if err := settle(gracePeriod); err != nil {
			fmt.Fprintln(os.Stderr, "leaktest:", err)
			code = 1
		}
	}
	os.Exit(code)
}

// settle waits until only the caller's goroutine is left. After the grace period it returns an
// error that lists the others.
func settle(gracePeriod time.Duration) error {
	for deadline := time.Now().Add(gracePeriod); ; {
		err := goleak.Find()
		if err == nil || time.Now().After(deadline) {
			return err
		}
	}
}
