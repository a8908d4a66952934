package extent

import (
	"errors"
	"io"
	"net"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// A client has been taking an answer for longer than SentFor, a few bytes at a time, so that its
// connection never counts as stalled. The kernel still sends the file from the page cache. If new
// records were written over the file, the client would get them.
func TestAFileIsNotWrittenOverWhileAClientStillTakesIt(t *testing.T) {
	dir, number := t.TempDir(), uint32(0)
	pool := NewPool(Config{
		FS: vfs.OS{}, Dir: dir, Clock: clock.System{}, Number: func() uint32 { number++; return number }, TidyAfter: func(time.Duration) {}, MostReuse: 1 << 30,
	})
	x, err := pool.Take() // a partition is busy
	if err != nil {
		t.Fatal(err)
	}
	defer func() { pool.Close([]*File{x}) }()
	const size = 32 << 20
	create := func(name string) vfs.File {
		f, err := vfs.OS{}.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() })
		if _, err := f.WriteAt(make([]byte, size), 0); err != nil {
			t.Fatal(err)
		}
		if err := f.Sync(); err != nil {
			t.Fatal(err)
		}
		return f
	}
	name := filepath.Join(dir, "old")
	f := create(name)

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	raw, err := server.(syscall.Conn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	sent := int64(0)
	if cerr := raw.Write(func(fd uintptr) bool {
		for err == nil && sent < size {
			var n int64
			n, err = vfs.Send(fd, f, sent, size-sent)
			sent += n
		}
		return true
	}); cerr != nil || !errors.Is(err, vfs.ErrWouldBlock) {
		t.Fatalf("the socket takes %d bytes: %v, %v", sent, err, cerr)
	}
	if err := server.Close(); err != nil { // the kernel goes on sending
		t.Fatal(err)
	}
	if _, err := io.ReadFull(client, make([]byte, 100)); err != nil {
		t.Fatal(err)
	}
	longAgo := time.Now().Add(-2 * SentFor)
	if pool.Reuse(name, longAgo) {
		t.Fatal("the file is written over while the kernel still sends it")
	}
	if n, err := io.Copy(io.Discard, client); err != nil || n != sent-100 {
		t.Fatalf("the client got %d bytes more of %d: %v", n, sent, err)
	}

	// The kernel frees sent pages only with later traffic on the processor that sent them, which
	// may never come. So a file that was never sent shows that the pool had no other reason to
	// refuse.
	other := filepath.Join(dir, "other")
	drops := vfs.Evict(create(other), size) // false on tmpfs, which keeps files only in the page cache
	if drops && !pool.Reuse(other, longAgo) {
		t.Fatal("a file that the kernel does not send is not taken")
	}
}
