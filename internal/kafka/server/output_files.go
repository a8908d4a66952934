package server

import (
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/kafka/payload"
)

// This file sends the parts of a response that are in files. A connection holds one piece of them at most, and none
// while the kernel sends them.

const (
	// minKernelSend is the size below which it is cheaper to copy a part of a file than to have the kernel send it.
	minKernelSend = 32 << 10
	// unsentBytes bounds the bytes from files that wait in a socket, beyond those that are on the network.
	unsentBytes = 512 << 10
)

var pieces = sync.Pool{New: func() any { return new([payload.PieceBytes]byte) }}

// takePiece returns the empty buffer for bytes of files. What it had before must have been written.
func (o *output) takePiece() []byte {
	if o.piece == nil {
		o.piece = pieces.Get().(*[payload.PieceBytes]byte)
	}
	return o.piece[:0]
}

func (o *output) releasePiece() {
	if o.piece != nil {
		pieces.Put(o.piece)
		o.piece = nil
	}
}

// fits reports whether the next bytes of a file fit behind those that a piece has.
func fits(piece []byte, source payload.Source) bool {
	return len(piece) == 0 || len(piece)+source.Len() <= payload.PieceBytes
}

// readFile appends the next bytes of a file to a piece. A slow disk is not the client's fault, so the time is added to
// the response's deadline.
func (o *output) readFile(piece []byte, source payload.Source) ([]byte, error) {
	began := time.Now()
	piece, err := source.AppendNext(piece)
	if err != nil {
		return nil, &cutError{cutUnreadable, err}
	}

	o.deadline = o.deadline.Add(time.Since(began))
	return piece, nil
}

// kernelSends reports whether the kernel should send a part directly from its file.
func (o *output) kernelSends(part *payload.Part) bool {
	return part.Source != nil && o.raw != nil && part.Len() >= minKernelSend
}

// sendFile has the kernel send the next bytes of a file. If it can't, for example because they are not verified yet,
// sendFile reads one piece into buffers instead.
func (o *output) sendFile(source payload.Source) (sent int64, err error) {
	o.releasePiece()

	pollErr := o.raw.Write(func(fd uintptr) (done bool) {
		sent, err = source.Send(fd)
		return err != vfs.ErrWouldBlock
	})
	switch {
	case pollErr != nil:
		return 0, pollErr
	case sent > 0:
		return sent, err
	case err == nil:
		return 0, &cutError{cutUnreadable, io.ErrUnexpectedEOF}
	case !errors.Is(err, errors.ErrUnsupported):
		return 0, err
	}

	piece, err := o.readFile(o.takePiece(), source)
	if err != nil {
		return 0, err
	}
	o.buffersArray = append(o.buffersArray[:0], piece)
	o.buffers = o.buffersArray
	return 0, nil
}

// notePace records how fast the client has read a large response, whose sending began at a time.
func (o *output) notePace(began time.Time) {
	o.keptUp = time.Since(began) < o.server.cfg.writeStep
}

// limitUnsent sets whether the socket takes only unsentBytes ahead of the network. Otherwise the kernel buffers
// megabytes for each slow client, which count against a container's memory. The buffer is of use for a fast client,
// whose writer wakes less often, and for a response in memory, which the node can then release.
func (o *output) limitUnsent(limited bool) {
	if limited == o.unsentLimited {
		return
	}
	o.unsentLimited = limited

	var socket net.Conn = o.stream
	if o.tls != nil {
		socket = o.tls.below.Conn
	}

	bytes := 0 // the system's default
	if limited {
		bytes = unsentBytes
	}
	setUnsentLimit(socket, bytes)
}
