package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/config"
)

// A container often has one volume, so the audit log lies in the data directory. The node stops
// before its cluster has formed, and must not take that file for the data of another node.
func TestAnAuditLogInANewDataDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := newTestCluster(t, 2, func(c *config.Node) { c.DataDir, c.AuditLog = dir, filepath.Join(dir, "audit.log") })[0]
	n.fs = vfs.OS{}
	for start := range 2 {
		if err := n.open(); err != nil {
			t.Fatalf("start %d: %v", start+1, err)
		}
		n.stop()
	}
	if err := os.WriteFile(filepath.Join(dir, "other"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := n.open(); err != nil {
		t.Fatalf("with a foreign file in its own directory: %v", err)
	}
	n.stop()
	if err := os.Remove(filepath.Join(dir, bootstrap.FileName)); err != nil {
		t.Fatal(err)
	}
	if n.open() == nil {
		t.Error("a first start succeeds among foreign files")
	}
}
