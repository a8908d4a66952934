package transport

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/mem"
	grpcpeer "google.golang.org/grpc/peer"

	"github.com/chronik-go/chronik/internal/base/socket"
)

// frameCredentials runs the usual handshake on each incoming connection, and then diverts the dedicated frame
// connections (frame_conn.go) so that gRPC never serves them.
type frameCredentials struct {
	credentials.TransportCredentials
	server *Server
}

var errNoTicket = errors.New("a connection for frames has no valid ticket")

// ServerHandshake implements credentials.TransportCredentials.
func (c frameCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	first := make([]byte, len(greeting)) // shorter than the preface of an HTTP/2 client
	if _, err = io.ReadFull(conn, first); err == nil && string(first) != greeting {
		return &replayed{conn, first}, info, nil
	}
	if err == nil {
		err = c.server.acceptFrames(conn, info)
	}
	if err != nil {
		_ = conn.Close()
		return nil, nil, err
	}
	return nil, nil, credentials.ErrConnDispatched
}

// acceptFrames reads the ticket from a connection, and begins to receive the frames of that
// ticket's stream.
func (s *Server) acceptFrames(conn net.Conn, info credentials.AuthInfo) error {
	rest := make([]byte, ticketBytes+len(greetingEnd))
	if _, err := io.ReadFull(conn, rest); err != nil {
		return err
	}
	ticket, ok := strings.CutSuffix(string(rest), greetingEnd)
	s.mu.Lock()
	in := s.tickets[ticket]
	delete(s.tickets, ticket)
	// The connection's certificate must belong to the node that has opened the stream.
	ok = ok && in != nil && in.certified == certifiedNode(&grpcpeer.Peer{AuthInfo: info})
	if ok {
		in.frames = conn
	}
	s.mu.Unlock()
	if !ok {
		return errNoTicket
	}
	if _, err := io.WriteString(conn, welcome); err != nil {
		return err
	}
	s.streams.Go(func() {
		defer conn.Close()
		progress := &progressReader{from: socket.Wrap(conn), in: in, interval: s.cfg.KeepaliveTime / 2, answered: time.Now()}
		r := bufio.NewReaderSize(progress, frameBuffer)
		if _, err := r.Peek(1); err == nil { // Otherwise the client has given the connection up, and uses gRPC.
			in.fail(s.receiveFrames(in, r))
		}
	})
	return nil
}

// receiveFrames passes the messages that arrive on a connection to the handler until the connection
// ends.
func (s *Server) receiveFrames(in *inbound, from *bufio.Reader) error {
	r := frameReceiver{r: from}
	defer r.release()
	var dec envelopeDecoder
	offloaded := newOffloadedDecoders(s, in)
	for {
		frame, err := r.next()
		if err == nil && s.cfg.Offload && offloads(frame.Len()) {
			offloaded.start(r.keep())
			continue
		}

		switch earlier := offloaded.wait(); {
		case earlier != nil:
			return earlier
		case errors.Is(err, ErrFrame):
			return s.badFrame(in, err)
		case err != nil:
			return endOfStream(err)
		}
		if err := s.deliver(in, &dec, frame); err != nil {
			return err
		}
	}
}

const (
	frameBuffer = 64 << 10  // Frames that fit into the read buffer are decoded where they are.
	framePiece  = 256 << 10 // Larger frames are read in pieces of this size, so that a wrong length does not allocate much memory.
)

// frameReceiver reads the frames on a connection.
type frameReceiver struct {
	r     *bufio.Reader
	frame mem.BufferSlice // the last frame
	used  int             // length of the last frame, if it is in the read buffer
}

// next returns the next frame. It is valid until the next call.
func (c *frameReceiver) next() (mem.BufferSlice, error) {
	c.release()
	head, err := c.r.Peek(4)
	if err != nil {
		return nil, err
	}
	length := int(binary.LittleEndian.Uint32(head))
	if length > MaxFrameBytes {
		return nil, frameErrorf("%d bytes are too many", length)
	}
	_, _ = c.r.Discard(len(head))
	if length <= frameBuffer {
		b, err := c.r.Peek(length)
		c.frame, c.used = append(c.frame, mem.SliceBuffer(b)), len(b)
		return c.frame, err
	}
	for left := length; left > 0; {
		buf := pieces.Get(min(left, framePiece))
		c.frame = append(c.frame, mem.NewBuffer(buf, pieces))
		if _, err := io.ReadFull(c.r, *buf); err != nil {
			return nil, err
		}
		left -= len(*buf)
	}
	return c.frame, nil
}

// keep gives the last frame to the caller, who must free it. The frame must be larger than the read buffer.
func (c *frameReceiver) keep() mem.BufferSlice {
	frame := c.frame
	c.frame = nil
	return frame
}

func (c *frameReceiver) release() {
	_, _ = c.r.Discard(c.used)
	c.frame.Free()
	clear(c.frame)
	c.frame, c.used = c.frame[:0], 0
}

// pieces is the buffer pool for large frames.
var pieces = &piecePool{sync.Pool{New: func() any { return new(make([]byte, framePiece)) }}}

// piecePool is a mem.BufferPool of buffers with framePiece bytes, which are not cleared.
type piecePool struct{ pool sync.Pool }

// Get implements mem.BufferPool.
func (p *piecePool) Get(length int) *[]byte {
	b := p.pool.Get().(*[]byte)
	*b = (*b)[:length]
	return b
}

// Put implements mem.BufferPool.
func (p *piecePool) Put(b *[]byte) { p.pool.Put(b) }
