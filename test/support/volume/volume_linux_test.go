package volume

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestMain(m *testing.M) {
	ServeIfChild()
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mounted returns a volume that starts with a file named "first".
func mounted(t *testing.T) *Volume {
	long.Test(t)
	if err := Check(); err != nil {
		t.Skip(err)
	}

	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "first"), nil, 0o600))

	v, err := Mount(dir)
	must(t, err)
	t.Cleanup(func() { v.Close() })
	return v
}

func TestWritesAreThrottledAndCounted(t *testing.T) {
	const size = 11_000_000 // half a second of Narrow
	v := mounted(t)
	must(t, v.Trim())
	must(t, v.SetLimits(Narrow))
	before, err := v.Stats()
	must(t, err)

	began := time.Now()
	must(t, os.WriteFile(filepath.Join(v.dir, "data"), make([]byte, size), 0o600))
	must(t, v.Sync())
	if took := time.Since(began); took < time.Second/2-burst {
		t.Errorf("writing took only %v", took)
	}

	after, err := v.Stats()
	must(t, err)
	got := after.Since(before)
	if got.BytesWritten < size || got.BytesWritten > size*1.1 || got.Operations < size/maxOperationBytes {
		t.Errorf("%d bytes were counted as %+v", size, got)
	}
}

func TestNothingIsLeftBehind(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *Volume){
		"closed twice": func(t *testing.T, v *Volume) {
			must(t, v.Close())
			must(t, v.Close())
		},
		"the parent dies while a file is open": func(t *testing.T, v *Volume) {
			file, err := os.Open(filepath.Join(v.dir, "first"))
			must(t, err)
			defer file.Close()

			must(t, v.requests.Close())
			poll.Until(t, childTimeout, "the unmount", func() bool { return !hasMounts(t, v) })
		},
		"the child is killed": func(t *testing.T, v *Volume) {
			must(t, v.child.Process.Kill())
			if err := v.Close(); err == nil {
				t.Error("Close does not report the kill")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			v := mounted(t)
			device, err := mountedDevice(v.dir)
			must(t, err)

			// This number changes when the loop device is freed, even if another program takes it at once.
			attachment := func() string { return read(t, filepath.Join(device, "diskseq")) }
			ours := attachment()

			end(t, v)

			poll.Until(t, childTimeout, "a free loop device", func() bool { return attachment() != ours })
			if hasMounts(t, v) {
				t.Error("a mount is left")
			}
			files, err := os.ReadDir(filepath.Dir(v.dir))
			must(t, err)
			if len(files) != 1 {
				t.Errorf("there is more than the mount point: %v", files)
			}
		})
	}
}

func hasMounts(t *testing.T, v *Volume) bool {
	return strings.Contains(read(t, "/proc/self/mounts"), filepath.Dir(v.dir))
}

func read(t *testing.T, name string) string {
	text, err := os.ReadFile(name)
	must(t, err)
	return string(text)
}

func TestNoReleasedProgramLinksFUSE(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "../../..", "../../../chroniktest", "../../../cmd/...").Output()
	must(t, err)

	if strings.Contains(string(out), "go-fuse") {
		t.Error("only tests and benchmarks may import this package")
	}
}
