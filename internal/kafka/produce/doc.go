// Package produce routes the batches of Produce requests to their partitions, on this node or on
// another, and keeps those of a connection in order. An Engine owns the limits of a node's batches in
// flight, and a Conn the routes of one connection. A route tracks the connection's in-flight batches to
// one partition.
//
// A request travels through it in two stages. The first (Conn.Start) runs in the order of the
// connection's requests, and blocks further reads:
//
//  1. The first request of a connection waits if others have used up its quota (quota.go).
//  2. Each batch is checked, and enters the connection's route to its partition (proxy.Routes). If a
//     batch fails, those behind it wait or fail too. If its topic has schema validation enabled, the
//     batch may wait for the registry (guard.go).
//  3. The batch waits for capacity. Then it goes to its partition, or to the ordered stream to the
//     node that leads it (send.go). That node gives it to the partition (forwarded.go).
//
// The second stage (outcome.go) runs in the same order:
//
//  4. It waits for the outcomes, and retries the batches that were not delivered (resend.go).
//  5. It responds when every batch has an outcome, or when the request's timeout is over. The outcome
//     of a batch that is still in flight then is unknown.
package produce
