package partition

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A topic is created again while the directory of the deleted one is removed. The new one's
// directory must exist after that.
func TestATopicIsMadeAgainWhileItsDirectoryGoes(t *testing.T) {
	long.TestOrRace(t)
	m := &Manager{cfg: ManagerConfig{FS: vfs.OS{}, Logger: slog.New(slog.DiscardHandler)}}
	topic := filepath.Join(t.TempDir(), "t")
	dir := func(i int) string { return filepath.Join(topic, fmt.Sprintf("0.%d", i)) }
	if err := m.makeDir(filepath.Join(dir(0), "0")); err != nil {
		t.Fatal(err)
	}
	for i := range 3000 {
		var both sync.WaitGroup
		both.Go(func() { m.removeDir(dir(i)) })
		err := m.makeDir(filepath.Join(dir(i+1), "0"))
		both.Wait()
		if err != nil {
			t.Fatalf("round %d: %v", i, err)
		}
	}
}
