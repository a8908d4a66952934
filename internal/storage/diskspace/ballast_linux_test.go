package diskspace

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

func TestTheBallastTakesSpaceButNotInACompressedCopy(t *testing.T) {
	const size = 1 << 20
	dir, disk := t.TempDir(), vfs.OS{}
	probe, err := disk.Create(filepath.Join(dir, "probe"))
	if err != nil {
		t.Fatal(err)
	}
	defer probe.Close()
	if probe.(vfs.Allocator).Allocate(size) != nil || held(disk, probe.Name()) < size {
		t.Skip("this file system allocates nothing")
	}
	b := newBallast(disk, clock.System{}, dir, size, slog.New(slog.DiscardHandler))
	b.refill(t.Context(), 1<<40, Reserve)
	content, err := os.ReadFile(b.name)
	if zeros := bytes.Count(content, []byte{0}); zeros != size || held(disk, b.name) != size {
		t.Errorf("it has %d zeros, and holds back %d bytes: %v", zeros, held(disk, b.name), err)
	}
}
