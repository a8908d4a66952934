package server

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/kafka/payload"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// fromFiles answers each request with parts.
type fromFiles struct {
	*echo
	parts []payload.Part
}

func (f *fromFiles) Connect(auth.Connection) (Login, Begin, func(context.Context), func()) {
	begin := func(context.Context, int16, int16, []byte) (Finish, bool, error) {
		return func(context.Context) ([]payload.Part, func(), error) {
			return unread(f.parts), func() { f.freed.Add(1) }, nil
		}, false, nil
	}
	return nil, begin, nil, func() { f.closed.Add(1) }
}

// filePart is a payload.Source. Every third attempt to send it fails, as for bytes that are not verified.
type filePart struct {
	file      vfs.File
	off, size int64
	attempts  int
}

func inFile(f vfs.File, off, size int64) payload.Part {
	return payload.Part{Source: &filePart{file: f, off: off, size: size}}
}

// unread returns a copy of parts, because a source can be read only once.
func unread(parts []payload.Part) []payload.Part {
	parts = slices.Clone(parts)
	for i := range parts {
		if p, ok := parts[i].Source.(*filePart); ok {
			parts[i] = inFile(p.file, p.off, p.size)
		}
	}
	return parts
}

func (p *filePart) Len() int { return int(p.size) }

func (p *filePart) advance(n int64) {
	p.off += n
	p.size -= n
}

func (p *filePart) Send(socket uintptr) (int64, error) {
	p.attempts++
	if p.attempts%3 == 0 {
		return 0, errors.ErrUnsupported
	}

	n, err := vfs.Send(socket, p.file, p.off, p.size)
	p.advance(max(n, 0))
	return n, err
}

func (p *filePart) AppendNext(b []byte) ([]byte, error) {
	n := int(min(p.size, payload.PieceBytes))
	if len(b)+n > cap(b) {
		return b, errors.New("the piece does not fit")
	}

	read, err := p.file.ReadAt(b[len(b):len(b)+n], p.off)
	if read < n {
		return b, err
	}
	p.advance(int64(n))
	return b[:len(b)+n], nil
}

// plain hides the socket of a connection, as TLS does.
type plain struct{ net.Conn }

// Answers whose parts are in files and in memory arrive complete and in order: from the kernel, and
// copied where it can't send the file or the socket. A client that reads late gets the rest when it
// reads.
func TestAnswersFromFiles(t *testing.T) {
	data := make([]byte, 9<<20)
	rng := rand.NewChaCha8([32]byte{1})
	_, _ = rng.Read(data)
	for name, fsys := range map[string]vfs.FS{"disk": vfs.OS{}, "memory": vfs.NewMem(1)} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := fsys.MkdirAll(dir); err != nil {
				t.Fatal(err)
			}
			f, err := fsys.Create(filepath.Join(dir, "f"))
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			if _, err := f.WriteAt(data, 0); err != nil {
				t.Fatal(err)
			}
			h := &fromFiles{echo: newEcho(), parts: []payload.Part{
				{Bytes: []byte("begin")}, inFile(f, 3, 8<<20), inFile(f, 11, 5), {Bytes: []byte("mid")}, {Bytes: []byte("dle")},
				inFile(f, 1<<20, 100<<10), {Bytes: []byte("end")},
			}}
			want := bytes.Join([][]byte{[]byte("begin"), data[3 : 3+8<<20], data[11:16], []byte("middle"), data[1<<20 : 1<<20+100<<10], []byte("end")}, nil)
			s := start(t, h, nil)
			nc := dial(t, s)
			for i := range int32(3) {
				send(t, nc, request(7, i, nil))
			}
			for i := range int32(3) {
				if corr, got := answer(t, nc); corr != i || !bytes.Equal(got, want) {
					t.Fatalf("answer %d: %d bytes, want %d", corr, len(got), len(want))
				}
			}
			poll.Until(t, bound, "the answers are released", func() bool { return h.freed.Load() == 3 })

			ours, theirs := net.Pipe()
			defer ours.Close()
			defer theirs.Close()
			var out output
			out.init(s, plain{ours}, nil, nil)
			sent := make(chan error, 1)
			go func() { sent <- out.answer(1, unread(h.parts)) }()
			got := make([]byte, 8+len(want))
			if _, err := io.ReadFull(theirs, got); err != nil || !bytes.Equal(got[8:], want) {
				t.Fatalf("without a socket: %v", err)
			}
			if err := <-sent; err != nil {
				t.Fatal(err)
			}
		})
	}
}

// Parts of any kind may follow each other, and the connection is then ready for the next answer. A Fetch response
// before version 12 ends with its records, so that its last part is empty.
func TestAnswersWithPartsInEveryOrder(t *testing.T) {
	data := bytes.Repeat([]byte("records"), payload.PieceBytes)
	f, err := vfs.OS{}.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(data, 0); err != nil {
		t.Fatal(err)
	}

	var kinds []payload.Part
	for _, size := range []int64{0, 5, payload.PieceBytes + 1} {
		kinds = append(kinds, payload.Part{Bytes: data[:size]}, inFile(f, 0, size))
	}

	n := len(kinds)
	for order := range n * n * n {
		parts := []payload.Part{kinds[order/n/n], kinds[order/n%n], kinds[order%n]}
		var want []byte
		for _, part := range parts {
			want = append(want, data[:part.Len()]...)
		}

		passed := t.Run(strconv.Itoa(order), func(t *testing.T) {
			nc := dial(t, start(t, &fromFiles{echo: newEcho(), parts: parts}, nil))
			for i := range int32(2) {
				send(t, nc, request(7, i, nil))
				if _, got := answer(t, nc); !bytes.Equal(got, want) {
					t.Fatalf("answer %d has %d bytes, want %d", i, len(got), len(want))
				}
			}
		})
		if !passed {
			return
		}
	}
}

// If a file is shorter than the answer says, the client must not take what comes next for the rest
// of it.
func TestAnAnswerFromATruncatedFileEndsTheConnection(t *testing.T) {
	f, err := vfs.OS{}.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(make([]byte, 100_000), 0); err != nil {
		t.Fatal(err)
	}
	s := start(t, &fromFiles{echo: newEcho(), parts: []payload.Part{inFile(f, 0, 200_000)}}, nil)
	nc := dial(t, s)
	send(t, nc, request(7, 1, nil))
	got, err := io.ReadAll(nc)
	if !errors.Is(err, syscall.ECONNRESET) || len(got) > 8+100_000 || binary.BigEndian.Uint32(got) != 200_004 {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
}

// A response from files holds nothing that others need. So its client is never disconnected for their sake, however
// slowly it reads, and gets its response although other responses exceed the limit.
func TestAnswersFromFilesHoldNoMemory(t *testing.T) {
	f, err := vfs.OS{}.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	const size = 16 << 20
	if err := f.Truncate(size); err != nil {
		t.Fatal(err)
	}

	h := &fromFiles{echo: newEcho(), parts: []payload.Part{{Bytes: make([]byte, 100)}, inFile(f, 0, size)}}
	s := start(t, h, func(c *Config) {
		c.MaxResponseBytes = 1 << 20
		c.writeStep = time.Millisecond
		c.MinRate = 1 << 40
	})
	s.responses.Add(2 << 20)

	nc := dial(t, s)
	send(t, nc, request(7, 1, nil))
	began := time.Now()
	poll.Until(t, bound, "the client has used up its grace", func() bool { return time.Since(began) > 20*graceSteps*time.Millisecond })
	if _, got := answer(t, nc); len(got) != 100+size {
		t.Fatalf("%d bytes", len(got))
	}
}

// sink is a connection whose client reads everything at once.
type sink struct{ net.Conn }

func (sink) Write(b []byte) (int, error)      { return len(b), nil }
func (sink) SetWriteDeadline(time.Time) error { return nil }

// An idle connection holds no memory for the parts of its last answer, however many they were.
func TestIdleConnectionsForgetLargeAnswers(t *testing.T) {
	s := start(t, newEcho(), nil)
	parts := make([]payload.Part, 10_000)
	for i := range parts {
		parts[i].Bytes = []byte("part")
	}
	heap := func() int64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	outs := make([]output, 50)
	before := heap()
	for i := range outs {
		outs[i].init(s, sink{}, nil, nil)
		if err := outs[i].answer(1, parts); err != nil {
			t.Fatal(err)
		}
	}
	if held := (heap() - before) / int64(len(outs)); held > 10_000 {
		t.Errorf("a connection holds %d bytes", held)
	}
	runtime.KeepAlive(outs)
	runtime.KeepAlive(parts)
}
