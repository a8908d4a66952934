package server

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"
)

// The client's kernel answers every probe, but the client reads nothing.
func TestAConnectionThatTakesNothingIsBroken(t *testing.T) {
	t.Parallel()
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
	nc, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if err := breakStalled(nc, time.Second); err != nil {
		t.Fatal(err)
	}
	if err := nc.SetWriteDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 1<<20)
	for err == nil {
		_, err = nc.Write(buf)
	}
	if !errors.Is(err, syscall.ETIMEDOUT) {
		t.Fatalf("the write ended with %v", err)
	}
	// The client must get an error, not a normal end of the stream, so that it notices the missing
	// data.
	if _, err := io.Copy(io.Discard, client); err == nil {
		t.Error("the client takes the broken connection for the end of the answer")
	}
}
