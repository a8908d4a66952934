package monitoring

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/chronik-go/chronik/test/support/harness"
)

// buildServer builds a server whose wall clock jumpClock can move, and returns its path. Under another name, the
// program is the chronik command.
func buildServer(ctx context.Context, dir string) (string, error) {
	const original = "../../../internal/node/node.go"
	source, err := os.ReadFile(original)
	if err != nil {
		return "", err
	}
	patched := bytes.Replace(source, []byte("o.Clock = clock.System{}"), []byte("o.Clock = newJumpingClock()"), 1)
	if bytes.Equal(patched, source) {
		return "", fmt.Errorf("%s no longer sets the default clock", original)
	}
	patchedFile := filepath.Join(dir, "node.go")
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {
		original: patchedFile,
		"../../../internal/node/jumping_clock.go": "testdata/jumping_clock.go.txt",
	}})
	overlayFile := filepath.Join(dir, "overlay.json")
	if err := errors.Join(err, os.WriteFile(patchedFile, patched, 0o644), os.WriteFile(overlayFile, overlay, 0o644)); err != nil {
		return "", err
	}
	bin := filepath.Join(dir, "chronik-server")
	return bin, harness.RunContext(ctx, "go", "build", "-overlay", overlayFile, "-o", bin, "../../../cmd/chronik")
}

// jumpClock sets a node's clock two days ahead, until end is called.
func jumpClock(n *harness.Node) (end func() error, err error) {
	toggle := func() error { return n.Signal(syscall.SIGUSR2) }
	return toggle, toggle()
}
