package chroniktest

import (
	"bytes"
	"sync"
)

// keptLog is how many bytes of the log are kept at least. Its end explains a failure.
const keptLog = 64 << 10

// tail keeps the end of the bytes written to it.
type tail struct {
	mu  sync.Mutex
	buf []byte
	cut bool // the beginning is gone
}

// Write implements io.Writer. Each call has whole lines.
func (l *tail) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.buf = append(l.buf, p...)
	if len(l.buf) > 2*keptLog {
		rest := l.buf[len(l.buf)-keptLog:]
		rest = rest[bytes.IndexByte(rest, '\n')+1:]
		l.buf, l.cut = append(l.buf[:0], rest...), true
	}
	return len(p), nil
}

func (l *tail) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cut {
		return "…\n" + string(l.buf)
	}
	return string(l.buf)
}
