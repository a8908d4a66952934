package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestAProbeThatLiesIsNotUsed(t *testing.T) {
	honest := pageProbe{"honest", func(_ *osFile, off, _ int64) (int64, error) {
		if off == 0 {
			return 1, nil
		}
		return 0, nil
	}}
	empty := pageProbe{"cachestat on overlayfs", func(*osFile, int64, int64) (int64, error) { return 0, nil }}
	full := pageProbe{"mincore under gVisor", func(*osFile, int64, int64) (int64, error) { return 1, nil }}
	missing := pageProbe{"cachestat before Linux 6.5", func(*osFile, int64, int64) (int64, error) { return 0, errors.ErrUnsupported }}

	defer func(probes []pageProbe) { pageProbes = probes }(pageProbes)
	defer rejectedProbes.Store(rejectedProbes.Load())

	for _, c := range []struct {
		first, second pageProbe
		visible       bool
	}{{honest, empty, true}, {empty, honest, true}, {missing, honest, true}, {missing, full, false}, {empty, empty, false}} {
		t.Run(c.first.name+", "+c.second.name, func(t *testing.T) {
			pageProbes = []pageProbe{c.first, c.second}
			rejectedProbes.Store(0)
			dir := t.TempDir()

			visible, err := CheckPageCache(dir)
			if err != nil || visible != c.visible {
				t.Fatalf("got %v, %v", visible, err)
			}
			if left := must(os.ReadDir(dir)); len(left) > 0 {
				t.Errorf("the check has left %v", left)
			}

			f := must(OS{}.Create(filepath.Join(dir, "f")))
			defer f.Close()

			// Without a probe, no bytes are trusted to have stayed in memory, and no read counts as cold.
			if Cached(f, 0, 1) != visible || Cached(f, probeHole, 1) {
				t.Errorf("Cached reports %v and %v", Cached(f, 0, 1), Cached(f, probeHole, 1))
			}
			if !Resident(f, 0, 1) || Resident(f, probeHole, 1) == visible {
				t.Errorf("Resident reports %v and %v", Resident(f, 0, 1), Resident(f, probeHole, 1))
			}
		})
	}
}
