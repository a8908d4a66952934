package segment

import (
	"testing"

	"github.com/chronik-go/chronik/internal/vfs"
)

// A reader continues at a batch whose offset has risen to the reader's limit.
func TestAnOffsetRaisedToTheLimitIsNoGap(t *testing.T) {
	mem := vfs.NewMem(1)
	l := opener{t: t, fs: mem, dir: "/t-0", start: -1}.open()
	defer closeLog(t, l)
	for offset := range int64(6) {
		if err := l.Append(batchAt(t, offset, 1, 1, 100, 0)); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.AllowHoles(20, 0); err != nil {
		t.Fatal(err)
	}
	first, _, err := l.ReadNext(0, 3, 1, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := mem.FlipBit("/t-0/"+fileName(0, logExt), int64(len(first))+7, 1); err != nil { // 1 becomes 3
		t.Fatal(err)
	}
	if b, next, err := l.ReadNext(1, 3, 1<<20, false, nil); damageOf(err) == nil {
		t.Errorf("%d bytes, next offset %d, %v", len(b), next, err)
	}
}
