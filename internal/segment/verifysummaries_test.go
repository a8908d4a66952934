package segment

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/vfs"
)

func TestVerifyNotesDamagedSummaries(t *testing.T) {
	mem := vfs.NewMem(1)
	l, err := Open(NewFiles(mem, 64), clock.NewSim(time.UnixMilli(t0)), "/data/t-0", Config{SegmentBytes: 1 << 30}, 0, 0, quiet)
	if err == nil {
		err = l.Append(batchesAt(t, 0)[0])
	}
	if err != nil {
		t.Fatal(err)
	}
	sealActive(t, l)
	closeLog(t, l)
	for _, damaged := range []bool{true, false} { // the second flip undoes the first
		if err := mem.FlipBit(l.file(summaryFile), 20, 0); err != nil {
			t.Fatal(err)
		}
		r, err := VerifyDir(mem, l.dir, 0, 1)
		if err != nil || !r.Sound() || strings.Contains(fmt.Sprint(r.Notes), summaryFile) != damaged {
			t.Errorf("damaged %v: %+v, %v", damaged, r, err)
		}
	}
}
