package rpc

import (
	"context"
	"fmt"
)

// Handler answers the calls of one method. from is the node that calls, and ctx ends when that node
// gives the call up. The caller gets an error as a transport.RemoteError.
type Handler func(ctx context.Context, from int32, body []byte) ([]byte, error)

// Dispatcher answers the calls of several methods, and refuses those that it does not know.
type Dispatcher interface {
	HandleCall(ctx context.Context, from int32, method uint16, body []byte) ([]byte, error)
}

// Mux gives each incoming call to the handler of its method. All handlers are registered before the
// first call. From then on it is safe for concurrent use.
type Mux struct {
	handlers map[uint16]Handler
	rest     Dispatcher
}

// NewMux returns a Mux that gives rest the calls for which it has no handler.
func NewMux(rest Dispatcher) *Mux {
	return &Mux{handlers: map[uint16]Handler{}, rest: rest}
}

// Handle registers the handler of a method. It panics if the method has one already.
func (m *Mux) Handle(method uint16, h Handler) {
	if m.handlers[method] != nil {
		panic(fmt.Sprintf("rpc: method %#x has two handlers", method))
	}
	m.handlers[method] = h
}

// HandleCall answers a call of another node, as transport.Handler does.
func (m *Mux) HandleCall(ctx context.Context, from int32, method uint16, body []byte) ([]byte, error) {
	if h := m.handlers[method]; h != nil {
		return h(ctx, from, body)
	}
	return m.rest.HandleCall(ctx, from, method, body)
}
