package transport

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	grpcpeer "google.golang.org/grpc/peer"

	"github.com/chronik-go/chronik/internal/base/socket"
)

// The frames of the control and bulk streams travel on connections of their own to the same port.
// gRPC would wake two more goroutines for each of them. It still opens the streams, identifies the
// nodes, and says why a stream has ended:
//
//  1. The server answers a new stream with a ticket in the headers.
//  2. The client opens another connection with the same credentials, and sends greeting, the ticket
//     and greetingEnd.
//  3. The server answers welcome. From now on the client sends frames, each with its length in
//     front (u32, little-endian).
//
// If that fails, the frames travel through gRPC: a proxy between the nodes may pass nothing but
// HTTP/2. Whichever way frames take, the server answers an empty one on the gRPC stream. So the
// client knows that they arrive.
const (
	mdTicket = "chronik-frames" // the header with the ticket

	ticketBytes = 26
	greeting    = "chronik frames " // servers of HTTP refuse this line at once
	greetingEnd = "\r\n\r\n"
	welcome     = "ok\r\n"
)

// openFrames returns a stream that sends frames on a connection of their own, or through gRPC if
// that fails.
func (s *session) openFrames(stream grpc.ClientStream, name, ticket string) (grpc.ClientStream, error) {
	s.timeout.Reset(2 * s.peer.pool.cfg.DialTimeout) // for the connection, and for the answer
	conn, err := dialFrames(s.ctx, &s.peer.pool.cfg, s.addr, s.peer.id, ticket)
	if err == nil {
		s.running.Go(func() {
			<-s.ctx.Done()
			_ = conn.Close()
		})
		stream = frameStream{stream, bufio.NewWriterSize(socket.Wrap(conn), coalesceChunk), conn}
	} else if s.ctx.Err() == nil {
		s.peer.log.Info("a peer accepts no connection for frames, so they travel through gRPC, which is slower", "stream", name, "err", err)
	}
	var w frameWriter
	empty, err := encodeEnvelopes(&w, nil)
	if err != nil {
		return nil, err
	}
	if err := stream.SendMsg(&outFrame{empty}); err != nil {
		return nil, err
	}
	var answer inFrame
	if err := stream.RecvMsg(&answer); err != nil {
		return nil, err
	}
	answer.free()
	return stream, nil
}

// dialFrames opens a connection for the frames of the stream with this ticket. It takes
// Config.DialTimeout at most.
func dialFrames(ctx context.Context, cfg *Config, addr string, node int32, ticket string) (_ net.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, cfg.DialTimeout)
	defer cancel()
	raw, err := cfg.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	conn, info, err := cfg.ClientCredentials.ClientHandshake(ctx, addr, raw)
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = conn.Close()
		}
	}()
	if reason := impostor(&grpcpeer.Peer{AuthInfo: info}, node); reason != "" {
		return nil, errors.New(reason)
	}
	inTime := context.AfterFunc(ctx, func() { _ = conn.Close() })
	answer := make([]byte, len(welcome))
	if _, err = io.WriteString(conn, greeting+ticket+greetingEnd); err == nil {
		_, err = io.ReadFull(conn, answer)
	}
	switch {
	case !inTime():
		return nil, ctx.Err()
	case err == nil && string(answer) != welcome:
		return nil, fmt.Errorf("it answers %q", answer)
	}
	return conn, err
}

// frameStream is a stream whose frames have a connection of their own.
type frameStream struct {
	grpc.ClientStream
	w    *bufio.Writer
	conn net.Conn
}

// SendMsg implements grpc.ClientStream. It blocks while the peer takes nothing, until the session
// ends.
func (s frameStream) SendMsg(m any) error {
	bufs := m.(*outFrame).bufs
	defer bufs.Free()
	err := s.write(bufs)
	if err != nil {
		_ = s.CloseSend() // The peer then ends the stream with the reason, if it has not done so before.
	}
	return err
}

// write sends a frame with its length. A plain socket takes a large frame in one system call, without
// a copy. Otherwise the parts are gathered, because TLS makes a record of each write.
func (s frameStream) write(frame mem.BufferSlice) error {
	length := binary.LittleEndian.AppendUint32(s.w.AvailableBuffer(), uint32(frame.Len()))
	if _, plain := s.conn.(*net.TCPConn); plain && frame.Len() > coalesceChunk {
		parts := append(make(net.Buffers, 0, 1+len(frame)), length)
		for _, b := range frame {
			parts = append(parts, b.ReadOnlyData())
		}
		_, err := parts.WriteTo(s.conn)
		return err
	}
	_, _ = s.w.Write(length)
	for _, b := range frame {
		_, _ = s.w.Write(b.ReadOnlyData())
	}
	return s.w.Flush() // also returns the errors of Write
}
