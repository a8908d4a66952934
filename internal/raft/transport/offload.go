package transport

import (
	"google.golang.org/grpc/mem"
)

// One goroutine writes a connection and one reads it, so each bounds the throughput between two nodes at what a core can
// do. With Config.Offload, little but the system calls is left to them:
//
//   - The callers of Send checksum their entries.
//   - Large frames are checked and copied by goroutines of their own, and delivered in order.

const (
	// offloadedFrames is how many frames of one connection may be decoded at a time. The reader waits for a further one.
	offloadedFrames = 4
	// mostOffloadedBytes is the size of the largest frame that is offloaded. It bounds the memory of those under way.
	mostOffloadedBytes = 2 << 20
	// presumFrom is the size from which combining an entry's checksum with the frame's is cheaper than computing it.
	presumFrom = 2 << 10
)

// presum computes the checksum of an append's only entry. Appends with several belong to a catch-up, which must not delay
// the caller.
func (e *Envelope) presum(checksum func([]byte) uint32) {
	entries := e.Raft.GetEntries()
	if checksum != nil && len(entries) == 1 && len(entries[0].Data) >= presumFrom {
		e.entryCRC = checksum(entries[0].Data)
		e.presummed = true
	}
}

// offloads says whether a frame of this size is worth a goroutine. A smaller one is also still in the read buffer.
func offloads(frameBytes int) bool {
	return frameBytes > frameBuffer && frameBytes <= mostOffloadedBytes
}

// offloadedDecoders decodes frames of one connection concurrently. Only the connection's reader may call its methods.
type offloadedDecoders struct {
	server *Server
	in     *inbound
	free   chan *envelopeDecoder
	last   chan error // gets the result of the last frame that was started; nil if wait has taken it
}

func newOffloadedDecoders(s *Server, in *inbound) *offloadedDecoders {
	d := &offloadedDecoders{server: s, in: in, free: make(chan *envelopeDecoder, offloadedFrames)}
	for range offloadedFrames {
		d.free <- new(envelopeDecoder)
	}
	return d
}

// start decodes a frame, delivers it after the earlier ones, and frees it. An error ends the stream, and no later frame is
// delivered.
func (d *offloadedDecoders) start(frame mem.BufferSlice) {
	dec := <-d.free
	previous := d.last
	result := make(chan error, 1)
	d.last = result

	go func() {
		envs, err := dec.decode(frame)
		frame.Free()

		switch earlier := resultOf(previous); {
		case earlier != nil:
			err = earlier
		case err != nil:
			err = d.server.badFrame(d.in, err)
		default:
			err = d.server.deliverDecoded(d.in, envs)
		}
		if err != nil {
			d.in.fail(err) // The reader may be waiting for bytes.
		}

		dec.release()
		d.free <- dec
		result <- err
	}()
}

// wait returns when all started frames are delivered, or with the first error among them.
func (d *offloadedDecoders) wait() error {
	last := d.last
	d.last = nil
	return resultOf(last)
}

func resultOf(frame chan error) error {
	if frame == nil {
		return nil
	}
	return <-frame
}
