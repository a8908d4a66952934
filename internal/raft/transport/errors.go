package transport

import (
	"errors"
	"fmt"
)

var (
	// ErrPeerUnknown: no peer with this id was added. Nothing was sent.
	ErrPeerUnknown = errors.New("peer unknown")
	// ErrPeerDown: the peer is not connected. Nothing was sent.
	ErrPeerDown = errors.New("peer not connected")
	// ErrNotSent: the peer certainly did not handle the request.
	ErrNotSent = errors.New("not sent")
	// ErrUnknownOutcome: the request was sent, but its answer will not arrive. The peer may have
	// handled it or not.
	ErrUnknownOutcome = errors.New("outcome unknown")
	// ErrOverloaded: a queue has reached its limit of bytes or requests. Nothing was sent.
	ErrOverloaded = errors.New("too many bytes in flight")
	// ErrTooLarge: a body is larger than MaxBodyBytes. Nothing was sent.
	ErrTooLarge = errors.New("message too large")
	// ErrClosed: the client or server was closed.
	ErrClosed = errors.New("transport closed")
	// ErrFrame matches every error of decoding a frame. The frame was corrupt, or the sender is not
	// a Chronik node.
	ErrFrame = errors.New("bad frame")

	// errNotFormed: this node or the peer belongs to no cluster yet. That is normal while a cluster
	// starts.
	errNotFormed = errors.New("no cluster yet")
)

// RemoteError is the error with which a peer's handler answered a Call or a Forward. The peer
// handled the request, and it failed.
//
// A handler sends a Code by returning an error that wraps a *RemoteError. Any other error is sent
// with code 0.
type RemoteError struct {
	Node    int32  // the peer that answered
	Method  uint16 // the method that was called
	Code    uint32 // defined by the handler; 0 if it gave none
	Message string
}

// Error implements error.
func (e *RemoteError) Error() string {
	if e.Code != 0 {
		return fmt.Sprintf("node %d: method %d: %s (code %d)", e.Node, e.Method, e.Message, e.Code)
	}
	return fmt.Sprintf("node %d: method %d: %s", e.Node, e.Method, e.Message)
}

// remoteCode returns the parts of a handler's error that are sent to the caller.
func remoteCode(err error) (code uint32, message string) {
	var re *RemoteError
	if errors.As(err, &re) {
		return re.Code, re.Message
	}
	return 0, err.Error()
}

// RefusedError: a peer and this node can't work together. The peer belongs to another cluster, is
// another node than expected, or has no protocol version in common with this node. Retrying does
// not help until an operator changes the configuration.
type RefusedError struct {
	Node   int32  // the expected peer
	Addr   string // its address
	Reason string // a sentence for the operator
}

// Error implements error.
func (e *RefusedError) Error() string {
	return fmt.Sprintf("peer %d at %s: %s", e.Node, e.Addr, e.Reason)
}
