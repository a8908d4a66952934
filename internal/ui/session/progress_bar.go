package session

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/printable"
)

const (
	barWidth = 30
	// A terminal's bar is redrawn once in barInterval at most. A log gets a line once in barLogInterval.
	barInterval    = 200 * time.Millisecond
	barLogInterval = 5 * time.Second
)

// ProgressBar shows the progress of long work, and nothing for short work. Other messages must be written through it,
// so that it can erase the bar first. It is safe for concurrent use.
type ProgressBar struct {
	out      io.Writer
	terminal bool
	interval time.Duration

	mu    sync.Mutex
	last  time.Time // when the bar was last shown, or else created
	drawn int       // the length of the bar that is on the terminal
}

// NewProgressBar returns a progress bar for an output.
func NewProgressBar(out io.Writer) *ProgressBar {
	b := &ProgressBar{out: out, interval: barLogInterval, last: time.Now()}
	if f, ok := printable.Raw(out).(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode()&os.ModeCharDevice != 0 {
			b.terminal = true
			b.interval = barInterval
		}
	}
	return b
}

// Show reports that done of total units are finished. The bar disappears when all are.
func (b *ProgressBar) Show(done, total int, units string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if done >= total {
		b.erase()
		return
	}
	if time.Since(b.last) < b.interval {
		return
	}
	b.last = time.Now()
	text := fmt.Sprintf("%d of %d %s", done, total, units)
	if !b.terminal {
		fmt.Fprintln(b.out, text)
		return
	}
	b.erase()
	b.drawn, _ = fmt.Fprintf(b.out, "[%-*s] %s", barWidth, strings.Repeat("=", barWidth*done/total), text)
}

func (b *ProgressBar) erase() {
	if b.drawn > 0 {
		fmt.Fprintf(printable.Raw(b.out), "\r%*s\r", b.drawn, "")
		b.drawn = 0
	}
}

// Write implements io.Writer.
func (b *ProgressBar) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.erase()
	return b.out.Write(p)
}

// Close erases the bar of unfinished work.
func (b *ProgressBar) Close() { b.Show(0, 0, "") }
