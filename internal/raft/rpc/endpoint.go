package rpc

import (
	"bytes"
	"context"
	"encoding/json"
)

// Caller sends a request to another node, and waits for the answer until ctx ends.
// transport.Client is one, and documents the errors.
type Caller interface {
	Call(ctx context.Context, node int32, method uint16, body []byte) ([]byte, error)
}

// Endpoint is one node's end of a call whose request Q and response R travel as JSON. It both sends
// and answers.
type Endpoint[Q, R any] struct {
	Method uint16
	// Node is this node, and Peers reaches the others. Only Call needs them.
	Node  int32
	Peers Caller
	// Serve answers a request on this node, wherever it comes from.
	Serve func(context.Context, Q) (R, error)
	// KeepHTML leaves <, > and & unescaped. It is for messages with a json.RawMessage that must arrive
	// byte for byte.
	KeepHTML bool
}

// Call sends a request to a node, and returns the errors of Peers unchanged. If the node is this one,
// Serve answers directly. Nothing is copied then, and the response and the error are those of Serve.
func (e Endpoint[Q, R]) Call(ctx context.Context, node int32, req Q) (R, error) {
	if node == e.Node {
		return e.Serve(ctx, req)
	}
	var resp R
	body, err := e.encode(req)
	if err != nil {
		return resp, err
	}
	body, err = e.Peers.Call(ctx, node, e.Method, body)
	if err != nil {
		return resp, err
	}
	err = json.Unmarshal(body, &resp)
	return resp, err
}

// Register makes Serve handle the calls of other nodes. If Serve fails, the caller gets only the error.
func (e Endpoint[Q, R]) Register(m *Mux) { m.Handle(e.Method, e.handle) }

func (e Endpoint[Q, R]) handle(ctx context.Context, _ int32, body []byte) ([]byte, error) {
	var req Q
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, err
	}
	resp, err := e.Serve(ctx, req)
	if err != nil {
		return nil, err
	}
	return e.encode(resp)
}

func (e Endpoint[Q, R]) encode(message any) ([]byte, error) {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(!e.KeepHTML)
	if err := encoder.Encode(message); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(out.Bytes(), []byte("\n")), nil
}
