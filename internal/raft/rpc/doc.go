// Package rpc defines the remote procedure calls between nodes. It has the numbers of all methods,
// the [Mux] that dispatches each incoming call to its handler, and [Endpoint], a typed call in
// JSON. A [Caller] carries the bytes: package transport in a server, and a simulated network in the
// simulator.
//
// The package never waits and sets no timeout. The caller bounds each call with clock.WithTimeout.
//
// # How to add a call
//
//  1. Give it an unused number in methods.go, and pin that in methods_test.go.
//  2. In the package that answers, describe the call with an [Endpoint]. Send requests with
//     [Endpoint.Call], and pin the JSON of both messages in a golden file.
//  3. Register the endpoint with the node's [Mux], in node/inbound.go. The simulator uses the same one.
//  4. Older nodes answer an unknown method with an error. Unless the caller can do with that, raise
//     transport.ProtocolVersion, and check the version of a node before calling it.
//
// A call may arrive although its caller sees an error (transport.ErrUnknownOutcome), so a repeated
// request must do no harm. Nodes of different releases call each other during an upgrade. So a
// message may gain members, but none changes its name or its meaning.
package rpc
