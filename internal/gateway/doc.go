// Package gateway implements the HTTP API for producing, consuming and processing share group jobs (docs/http.md).
// Status 200 means that the whole request succeeded. Cursors and receipts carry all state, so any node can serve any
// request.
//
// A request travels through the package in these steps:
//
//  1. Package httpserver authenticates the client. routes.go finds the route and validates the parameters.
//  2. The HTTP connection gets a connection to the local broker, and waits there while it is throttled (conn.go).
//  3. The handler sends Kafka requests on that connection: write.go, read.go, take.go and settle.go. The broker
//     enforces ACLs and quotas, and forwards to the leaders.
//  4. Kafka errors are mapped to HTTP statuses (refusal.go).
//
// A request reserves memory before it allocates it (budget.go). Text is converted to UTF-8 (text.go), and on request
// records are serialized with registered schemas (encode.go) or decoded with them (decode.go).
//
// Terms:
//   - A cursor is an opaque token that holds a reader's offsets in a topic.
//   - A job is a record that a client has acquired (locked) in a share group. A take request acquires jobs.
//   - A receipt is an opaque token that identifies the lock on one job. To settle a job is to acknowledge it with its
//     receipt.
//   - An exchange is one HTTP request with its response (answer), and a refusal is an error response.
//   - The image is the node's current snapshot of the cluster metadata.
package gateway
