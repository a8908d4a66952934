// Package gateway lets programs write, read and work off jobs over plain HTTP (docs/http.md). Status 200
// means that all of a request has succeeded. Cursors and receipts hold all state, so any node serves
// any request.
//
// A request travels through the package in these steps:
//
//  1. Package httpserver identifies the client, and routes.go finds the route and checks the parameters.
//  2. The client's HTTP connection gets a connection to this node's broker, and waits there for its
//     quotas (conn.go).
//  3. The route makes requests of Kafka's protocol on that connection: write.go, read.go, take.go and
//     settle.go. The broker checks permissions, counts quotas, and forwards to the leaders.
//  4. Kafka's errors become statuses (refusal.go).
//
// Bodies and answers count against one limit of memory meanwhile (room.go).
package gateway
