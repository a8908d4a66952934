package server

import (
	"bytes"
	"crypto/rand"
	"net"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/spool"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

const slowBody = 4 * firstStepBytes

// startWithSpool starts a server whose memory holds four frames with a slowBody, and one among the slow ones.
func startWithSpool(t *testing.T, spoolBytes int64, edit func(*Config)) *Server {
	return start(t, newEcho(), func(c *Config) {
		c.MaxBytes = 4 * slowBody
		c.Spool = spool.New(spool.Config{Dir: t.TempDir(), MaxBytes: spoolBytes, CheckDisk: func(int64) error { return nil }})
		c.slowAfter = time.Millisecond
		edit(c)
	})
}

// halfSent is a request whose client has paused.
type halfSent struct {
	conn       net.Conn
	body, rest []byte
}

func sendPart(t *testing.T, s *Server, sent int) halfSent {
	body := make([]byte, slowBody)
	rand.Read(body)
	frame := request(0, 1, body)

	nc := dial(t, s)
	send(t, nc, frame[:sent])
	return halfSent{conn: nc, body: body, rest: frame[sent:]}
}

func (h halfSent) finish(t *testing.T) {
	send(t, h.conn, h.rest)
	if _, got := answer(t, h.conn); !bytes.Equal(got, h.body) {
		t.Error("the request has changed")
	}
}

func TestSlowSendersLeaveMemoryToOthers(t *testing.T) {
	s := startWithSpool(t, 1<<30, func(*Config) {})

	// They pause in both steps of readFrame, and together need eight times the memory.
	var slow []halfSent
	for i := range 32 {
		slow = append(slow, sendPart(t, s, prefixBytes+i*firstStepBytes/20))
	}
	poll.Until(t, bound, "only one of them holds memory", func() bool {
		return arriving(s) == len(slow) && s.budget.Waiting() == 0 && s.budget.InUse() <= s.cfg.MaxBytes/2
	})

	sendPart(t, s, 0).finish(t)
	for _, h := range slow {
		h.finish(t)
	}
	if held := s.slowBytes.Load(); held != 0 {
		t.Errorf("slow frames still count %d bytes", held)
	}
}

func TestSlowFramesStayInMemoryIfTheSpoolIsFull(t *testing.T) {
	s := startWithSpool(t, 1, func(*Config) {})

	slow := []halfSent{sendPart(t, s, 2*firstStepBytes), sendPart(t, s, 2*firstStepBytes), sendPart(t, s, 2*firstStepBytes)}
	poll.Until(t, bound, "they hold memory", func() bool { return s.budget.InUse() >= 3*slowBody && s.slowBytes.Load() > 0 })
	for _, h := range slow {
		h.finish(t)
	}
}

func TestStalledFrameInTheSpoolIsCut(t *testing.T) {
	s := startWithSpool(t, slowBody+headerBytes, func(c *Config) {
		c.MaxBytes = slowBody
		c.IOTimeout = 50 * time.Millisecond
		c.MinRate = 1 << 30
	})

	closedInTime(t, sendPart(t, s, 100).conn)
	if s.cfg.Spool.Total() == 0 {
		t.Fatal("the frame was not spooled")
	}
	region, err := s.cfg.Spool.Reserve(slowBody)
	if err != nil {
		t.Fatalf("its region was not freed: %v", err)
	}
	region.Close()
}
