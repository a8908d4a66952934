package session

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

// Announce tells the user what a command is waiting for, until stop returns. awaited is polled in another goroutine,
// and returns "" while the command is not waiting. A text is printed once, after it has lasted for sayWaiting.
func Announce(errs io.Writer, awaited func() string) (stop func()) {
	done := make(chan struct{})
	var polling sync.WaitGroup
	polling.Go(func() {
		ticks := time.Tick(sayWaiting / 8)
		said := map[string]bool{"": true}
		var current string
		var since time.Time
		for {
			if text := awaited(); text != current {
				current = text
				since = time.Now()
			} else if !said[text] && time.Since(since) >= sayWaiting {
				said[text] = true
				fmt.Fprintln(errs, "waiting for "+text)
			}
			select {
			case <-done:
				return
			case <-ticks:
			}
		}
	})
	return sync.OnceFunc(func() {
		close(done)
		polling.Wait()
	})
}

// Always is the argument of announce for a command that waits for one thing.
func Always(text string) func() string { return func() string { return text } }

// Prompted returns an input that, if it is the user's terminal, says before its first read that it waits for typing.
func Prompted(in io.Reader) io.Reader {
	if !TypedByHand(in) {
		return in
	}
	return io.MultiReader(inputPrompt{}, in)
}

type inputPrompt struct{}

func (inputPrompt) Read([]byte) (int, error) {
	fmt.Fprintln(os.Stderr, "waiting for input: type it, and end it with Ctrl-D")
	return 0, io.EOF
}

// Concurrent makes a writer safe for concurrent use. A file is that already, and child processes can inherit it.
func Concurrent(w io.Writer) io.Writer {
	if _, ok := w.(*os.File); ok {
		return w
	}
	return &serialWriter{out: w}
}

type serialWriter struct {
	mu  sync.Mutex
	out io.Writer
}

func (w *serialWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.out.Write(p)
}
