package server

import (
	"errors"
	"io"
	"time"

	"github.com/chronik-go/chronik/internal/base/spool"
)

// A frame holds memory while it arrives, which takes seconds on a slow link. So a frame is slow once a step of readFrame
// has taken longer than Config.slowAfter. Slow frames may hold half of Config.MaxBytes. A further one moves to the spool,
// and takes memory again when it is complete. It stays in memory only if the spool has no room.

// spoolPieceBytes is the memory of a frame that arrives in the spool.
const spoolPieceBytes = 16 << 10

// arrival is the state of the frame that a connection reads.
type arrival struct {
	size    int
	arrived int // bytes that were read into memory
	// maySlowDown says that the read deadline is Config.slowAfter instead of due.
	maySlowDown bool
	due         time.Time     // when the present step must be complete
	slowBytes   int64         // the frame's part of Server.slowBytes
	region      *spool.Region // not nil once the frame must move to the spool
}

// errMoveToSpool ends the reading of a frame into memory.
var errMoveToSpool = errors.New("the frame arrives slowly")

// receive reads a frame of size bytes, whose memory is in c.account afterwards.
func (c *conn) receive(size int) ([]byte, error) {
	c.arrival = arrival{size: size, maySlowDown: size > smallFrame}
	defer c.endArrival()

	frame, err := readFrame(arrivingFrame{c}, size, c)
	if err != errMoveToSpool {
		return frame, err
	}

	if _, err := c.arrival.region.Write(frame); err != nil {
		return nil, err
	}
	c.releaseRequestFrame()

	// If the spool runs out of room, the rest arrives in memory after all.
	rest := &timedFrame{conn: c, began: time.Now(), arrived: len(frame)}
	if err := c.arrival.region.Receive(rest, size, make([]byte, spoolPieceBytes)); err != nil {
		return nil, err
	}
	return readFrame(io.MultiReader(c.arrival.region, c), size, c)
}

func (c *conn) endArrival() {
	if c.arrival.slowBytes > 0 {
		c.server.slowBytes.Add(-c.arrival.slowBytes)
	}
	if c.arrival.region != nil {
		c.arrival.region.Close()
	}
	c.arrival = arrival{}
}

// expect sets the deadline for the next n bytes of a frame.
func (c *conn) expect(n int) {
	now := time.Now()
	c.arrival.due = now.Add(c.server.ioTime(n))
	if c.arrival.maySlowDown {
		c.setDeadline(minTime(c.arrival.due, now.Add(c.server.cfg.slowAfter)))
	} else {
		c.setDeadline(c.arrival.due)
	}
}

// arrivingFrame reads a connection's frame, and notices when it becomes slow.
type arrivingFrame struct{ conn *conn }

// Read implements io.Reader. After errMoveToSpool, the frame's arrival has a region.
func (f arrivingFrame) Read(p []byte) (int, error) {
	c := f.conn
	n, err := c.Read(p)
	c.arrival.arrived += n
	hasSlowedDown := timedOut(n, err) && c.arrival.maySlowDown && !c.draining.Load()
	if !hasSlowedDown {
		return n, err
	}

	c.arrival.maySlowDown = false
	c.placeSlowFrame()
	if c.arrival.region != nil {
		return 0, errMoveToSpool
	}

	c.setDeadline(c.arrival.due)
	return c.Read(p)
}

// placeSlowFrame counts a slow frame among those in memory, or reserves a region for it.
func (c *conn) placeSlowFrame() {
	s := c.server
	size := int64(c.arrival.size)

	fits := s.slowBytes.Add(size) <= s.cfg.MaxBytes/2
	if fits && c.account.Source == s.budget { // A reserve is too small to be held for long.
		c.arrival.slowBytes = size
		return
	}
	s.slowBytes.Add(-size)

	region, err := s.cfg.Spool.ReserveArriving(c.arrival.size, c.arrival.arrived)
	if err != nil && !errors.Is(err, spool.ErrFull) {
		s.log.Warn("a slow request stays in memory, because the spool file can't be created", "error", err)
	}
	c.arrival.region = region
}

// timedFrame reads the missing bytes of a frame. The deadline advances with the bytes that have arrived, so a client
// gains no time by announcing a large frame.
type timedFrame struct {
	conn    *conn
	began   time.Time
	arrived int
}

// Read implements io.Reader.
func (f *timedFrame) Read(p []byte) (int, error) {
	f.conn.setDeadline(f.began.Add(f.conn.server.ioTime(f.arrived + len(p))))
	n, err := f.conn.Read(p)
	f.arrived += n
	return n, err
}
