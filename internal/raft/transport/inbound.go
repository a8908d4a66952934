package transport

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"uuid"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/chronik-go/chronik/internal/raft/transport/peerpb"
)

// inbound is a stream that the server has accepted.
type inbound struct {
	from     int32
	info     PeerInfo
	name     string
	slot     *slot
	owner    uint64          // the stream's number; it may deliver while slot.owners has it
	replaced <-chan struct{} // closed when a newer stream owns the slot

	stream    grpc.ServerStream
	certified int32         // the node that the peer's certificate belongs to, unknownNode without one
	ticket    string        // the peer needs it to open a connection for the frames; "" on the forward stream
	frames    net.Conn      // the connection for the frames; guarded by Server.mu
	failed    chan error    // why the connection for the frames has ended
	asked     chan struct{} // has an element if the peer waits for an answer
}

type slotKey struct {
	node   int32
	stream string
}

// slot makes sure that the handler gets the messages of one peer and kind of stream one at a time
// and in order. A peer may open a new stream while this node still reads frames of the old one,
// because it has not noticed that the old connection is dead. So only the newest stream owns the
// slot, and an older one delivers nothing any more.
//
// Each data directory has its own newest stream. Otherwise a process that was started with the id
// of a running node would keep ending the streams of that node.
type slot struct {
	mu     sync.Mutex
	last   uint64               // number of the newest stream, from 1
	owners map[uint64]slotOwner // by number
}

type slotOwner struct {
	dir      uuid.UUID
	replaced chan struct{} // closed when the directory's next stream is opened
}

var (
	errSuperseded = status.Error(codeSuperseded, "a newer stream of this peer took over")
	errStopping   = status.Error(codes.Unavailable, "the node is stopping")
)

// take makes a new stream the owner of a slot, and ends the previous stream from the same data directory.
func (s *Server) take(key slotKey, dir uuid.UUID) (sl *slot, owner uint64, replaced <-chan struct{}) {
	s.mu.Lock()
	sl = s.slots[key]
	if sl == nil {
		sl = &slot{owners: map[uint64]slotOwner{}}
		s.slots[key] = sl
	}
	s.mu.Unlock()
	sl.mu.Lock()
	defer sl.mu.Unlock()
	for number, o := range sl.owners {
		if o.dir == dir {
			close(o.replaced)
			delete(sl.owners, number)
		}
	}
	sl.last++
	o := slotOwner{dir, make(chan struct{})}
	sl.owners[sl.last] = o
	return sl, sl.last, o.replaced
}

// leave forgets a stream that has ended.
func (sl *slot) leave(owner uint64) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	delete(sl.owners, owner)
}

// deliver calls fn if the stream still owns the slot.
func (sl *slot) deliver(owner uint64, fn func()) error {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if _, owns := sl.owners[owner]; !owns {
		return errSuperseded
	}
	fn()
	return nil
}

// accept checks the peer that opens a stream, takes its slot, and answers with this node's
// identity.
func (s *Server) accept(stream grpc.ServerStream, name string) (*inbound, error) {
	ctx := stream.Context()
	info, err := s.admit(ctx, name, remoteAddr(ctx))
	if err != nil {
		return nil, err
	}
	remote, _ := grpcpeer.FromContext(ctx)
	in := &inbound{from: info.NodeID, info: info, name: name, stream: stream, certified: certifiedNode(remote),
		failed: make(chan error, 1), asked: make(chan struct{}, 1)}
	in.slot, in.owner, in.replaced = s.take(slotKey{info.NodeID, name}, info.Dir)
	headers := s.cfg.to(info.NodeID).headers()
	if name != "forward" {
		in.ticket = rand.Text()
		headers.Set(mdTicket, in.ticket)
		s.mu.Lock()
		s.tickets[in.ticket] = in
		s.mu.Unlock()
	}
	if err := stream.SendHeader(headers); err != nil {
		s.release(in)
		return nil, err
	}
	if s.cfg.OnInbound != nil {
		s.cfg.OnInbound(info.NodeID)
	}
	return in, nil
}

// release gives back the ticket and the slot of a stream that has ended, and closes its connection
// for frames.
func (s *Server) release(in *inbound) {
	s.mu.Lock()
	delete(s.tickets, in.ticket)
	conn := in.frames
	s.mu.Unlock()
	if conn != nil {
		_ = conn.Close()
	}
	in.slot.leave(in.owner)
}

// serve runs receive on its own goroutine until the stream ends, is replaced, or the server closes.
// It does not wait for a receive that is blocked: gRPC ends the stream when serve has returned, and
// only that unblocks receive. Close waits for the goroutine.
func (s *Server) serve(in *inbound, receive func() error) error {
	ended := make(chan error, 1)
	s.streams.Go(func() { ended <- receive() })
	for {
		select {
		case <-in.asked:
			if err := in.answer(); err != nil {
				return err
			}
		case err := <-ended:
			return err
		case err := <-in.failed:
			return err
		case <-in.replaced:
			return errSuperseded
		case <-s.quit:
			return errStopping
		}
	}
}

// fail ends the stream because of its connection for frames. The first error counts.
func (in *inbound) fail(err error) {
	select {
	case in.failed <- err:
	default:
	}
}

// answer sends an empty frame.
func (in *inbound) answer() error {
	var w frameWriter
	bufs, err := encodeEnvelopes(&w, nil)
	if err != nil {
		return err
	}
	return in.stream.SendMsg(&outFrame{bufs})
}

// Control implements peerpb.PeerServer.
func (s *Server) Control(stream grpc.BidiStreamingServer[peerpb.Frame, peerpb.Frame]) error {
	return s.envelopes(stream, "control")
}

// Bulk implements peerpb.PeerServer.
func (s *Server) Bulk(stream grpc.BidiStreamingServer[peerpb.Frame, peerpb.Frame]) error {
	return s.envelopes(stream, "bulk")
}

// envelopes passes a stream's messages to the handler until the stream ends.
func (s *Server) envelopes(stream grpc.ServerStream, name string) error {
	in, err := s.accept(stream, name)
	if err != nil {
		return err
	}
	defer s.release(in)
	return s.serve(in, func() error { return s.receiveEnvelopes(stream, in) })
}

func (s *Server) receiveEnvelopes(stream grpc.ServerStream, in *inbound) error {
	var dec envelopeDecoder
	for {
		var frame inFrame
		if err := stream.RecvMsg(&frame); err != nil {
			return endOfStream(err)
		}
		err := s.deliver(in, &dec, frame.bufs)
		frame.free()
		if err != nil {
			return err
		}
	}
}

// deliver passes the messages of a frame to the handler. The frame still belongs to the caller.
func (s *Server) deliver(in *inbound, dec *envelopeDecoder, frame mem.BufferSlice) error {
	envs, err := dec.decode(frame)
	if err != nil {
		return s.badFrame(in, err)
	}
	defer dec.release()
	return s.deliverDecoded(in, envs)
}

func (s *Server) deliverDecoded(in *inbound, envs []Envelope) error {
	if len(envs) == 0 { // The peer asks whether its frames arrive.
		in.answerSoon()
		return nil
	}
	if s.cfg.removed(in.info) != nil {
		// After a disaster recovery the stream must end. Otherwise the peer would keep assuming that this node has the
		// same incarnation as itself.
		if reason := mismatch(s.cfg.self(), in.info); reason != "" {
			return status.Error(codeRefused, reason)
		}
		return nil
	}
	return in.slot.deliver(in.owner, func() { s.handler.HandleEnvelopes(in.from, envs) })
}

// badFrame logs a frame that could not be decoded. Its result ends the stream, and the peer opens a
// new one. By the code DataLoss the peer knows that it must not use known checksums for a while
// (outboxStream).
func (s *Server) badFrame(in *inbound, err error) error {
	s.refusals.WarnKey(fmt.Sprintf("frame/%d/%s", in.from, in.name), "a peer sent a damaged frame", "peer", in.from,
		"stream", in.name, "err", err)
	return status.Error(codes.DataLoss, err.Error())
}

func endOfStream(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// Forward implements peerpb.PeerServer.
func (s *Server) Forward(stream grpc.BidiStreamingServer[peerpb.Frame, peerpb.Frame]) error {
	in, err := s.accept(stream, "forward")
	if err != nil {
		return err
	}
	defer s.release(in)
	fs := newForwardServer(s.cfg.ForwardBytes, s.cfg.ForwardTimeout)
	// The context ends with the connection. Closing fs then unblocks its admit and send.
	defer context.AfterFunc(stream.Context(), fs.close)()
	defer fs.close()
	s.streams.Go(func() { fs.send(stream) })
	return s.serve(in, func() error { return s.receiveForwards(stream, in, fs) })
}

func (s *Server) receiveForwards(stream grpc.ServerStream, in *inbound, fs *forwardServer) error {
	var dec forwardDecoder
	for {
		var frame inFrame
		if err := stream.RecvMsg(&frame); err != nil {
			return endOfStream(err)
		}
		items, err := dec.decode(frame.bufs, frameForwards)
		frame.free()
		if err != nil {
			return s.badFrame(in, err)
		}
		for i := range items {
			it := items[i]
			if !fs.admit(len(it.body)) {
				return errStopping
			}
			reply := fs.reply(it.id, len(it.body))
			err := in.slot.deliver(in.owner, func() { s.handler.HandleForward(in.from, it.method, it.body, reply) })
			if err != nil {
				return err
			}
		}
		dec.release()
	}
}
