package server

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// If the server stops before it has answered a client's first request, the connection is reset,
// even if ApiVersions was answered. After an orderly end a client takes the server for one that
// requires SASL or TLS: franz-go then gives up its records, which the next broker would have taken.
func TestAStoppingServerResetsWhoWasNeverAnswered(t *testing.T) {
	s := start(t, newEcho(), nil)
	unanswered, greeted, served := dial(t, s), dial(t, s), dial(t, s)
	send(t, greeted, request(apiVersions, 1, []byte("one")))
	if corr, _ := answer(t, greeted); corr != 1 {
		t.Fatalf("answered %d", corr)
	}
	send(t, served, request(0, 1, []byte("one")))
	if corr, _ := answer(t, served); corr != 1 {
		t.Fatalf("answered %d", corr)
	}
	poll.Until(t, bound, "all are accepted", func() bool { return s.Connections() == 3 })
	if err := s.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	var b [1]byte
	for what, nc := range map[string]net.Conn{"never answered": unanswered, "told the versions": greeted} {
		_ = nc.SetReadDeadline(time.Now().Add(bound))
		if _, err := nc.Read(b[:]); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%s: %v", what, err)
		}
	}
	_ = served.SetReadDeadline(time.Now().Add(bound))
	if _, err := served.Read(b[:]); !errors.Is(err, io.EOF) {
		t.Errorf("answered before: %v", err)
	}
}

// The same holds for a first request that was begun, and that the stop ends without an answer.
func TestAStoppingServerResetsAFirstRequestThatItCuts(t *testing.T) {
	e := newEcho()
	s := start(t, e, func(c *Config) { c.Handler = stubborn{e} })
	nc := dial(t, s)
	send(t, nc, request(1, 1, nil))
	poll.Until(t, bound, "the request waits", func() bool { return e.parked.Load() == 1 })
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Shutdown(ctx); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	_ = nc.SetReadDeadline(time.Now().Add(bound))
	if _, err := nc.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Error(err)
	}
}

// The same holds for a first answer that finds no memory, because other clients read slowly. A small answer needs
// none.
func TestAFirstAnswerWithoutMemoryEndsInAReset(t *testing.T) {
	s := start(t, newEcho(), func(c *Config) { c.MaxResponseBytes, c.writeStep = 1<<20, bound })
	slow, served := dial(t, s), dial(t, s)
	defer slow.Close()
	send(t, served, request(0, 1, nil))
	answer(t, served)
	poll.Until(t, bound, "the answer is sent", func() bool { return s.responses.Load() == 0 })
	send(t, slow, request(2, 1, binary.BigEndian.AppendUint32(nil, 64<<20)))
	poll.Until(t, bound, "the slow client holds the memory", func() bool { return s.responses.Load() > 1<<20 })

	send(t, served, request(0, 2, nil))
	answer(t, served)

	for name, c := range map[string]struct {
		nc   net.Conn
		want error
	}{
		"first request":   {dial(t, s), syscall.ECONNRESET},
		"answered before": {served, io.EOF},
	} {
		send(t, c.nc, request(2, 3, binary.BigEndian.AppendUint32(nil, uncountedBytes)))
		_ = c.nc.SetReadDeadline(time.Now().Add(bound))
		if _, err := c.nc.Read(make([]byte, 1)); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// The same holds for every other way in which a socket is closed, such as the end of the process.
// Only a client's own mistake ends in the orderly way.
func TestOnlyAMistakeEndsANewConnectionWithoutAReset(t *testing.T) {
	s := start(t, newEcho(), nil)
	ends := func(name string, nc net.Conn, want error) {
		t.Helper()
		_ = nc.SetReadDeadline(time.Now().Add(bound))
		if _, err := nc.Read(make([]byte, 1)); !errors.Is(err, want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	closed, mistaken := dial(t, s), dial(t, s)
	poll.Until(t, bound, "both are accepted", func() bool { return s.Connections() == 2 })
	send(t, mistaken, []byte{0xff, 0xff, 0xff, 0xff})
	ends("a bad size", mistaken, io.EOF)
	s.mu.Lock()
	for c := range s.conns {
		c.socket.Close()
	}
	s.mu.Unlock()
	ends("closed socket", closed, syscall.ECONNRESET)
}

// A stall of the network is no mistake of the client, and the next attempt may succeed.
func TestAStalledFirstRequestEndsInAReset(t *testing.T) {
	s := start(t, newEcho(), func(c *Config) {
		c.IOTimeout, c.FirstTimeout = 50*time.Millisecond, 500*time.Millisecond
	})
	whole := request(0, 1, []byte("records"))
	for _, arrived := range []int{0, 2, len(whole) - 1} {
		nc := dial(t, s)
		_ = nc.SetReadDeadline(time.Now().Add(bound))
		_, err := nc.Write(whole[:arrived]) // on a busy machine this meets the reset
		if err == nil {
			_, err = nc.Read(make([]byte, 1))
		}
		if !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("after %d bytes: %v", arrived, err)
		}
	}
}
