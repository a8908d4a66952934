// Package produce routes the batches of Produce requests to their partitions, on this node or on another, and keeps
// those of a connection in order. An Engine owns the limits of a node's batches in flight, and a Conn the routes of one
// connection.
//
// The package uses these terms:
//   - A route tracks one connection's in-flight batches to one partition (proxy.Routes). It is broken once a batch on
//     it has failed with a retriable error, so that later batches must not overtake that batch.
//   - An incarnation is a number that distinguishes a route from earlier and later routes to the same partition.
//   - An outcome is the result of one batch: its offset or its error (proxy.Outcome).
//   - A batch is settled once it has succeeded, or has failed and will not be resent by this node.
//   - The ordered stream carries forwarded batches from one node to another, in the order in which they were sent.
//   - In proxy mode, clients reach all nodes through a single endpoint.
//
// A request travels through the package in two stages. The first (Conn.Start) runs in the order of the connection's
// requests, and blocks further reads:
//
//  1. The first request of a connection waits if others have used up its quota (quota.go).
//  2. Each batch is checked (validate.go), and enters the connection's route to its partition (route.go).
//     If a batch fails, those behind it wait or fail too. If its topic has schema validation enabled,
//     the batch may wait for the registry (guard.go).
//  3. The batch waits for capacity. Then it goes to its partition, or to the ordered stream to the
//     node that leads it (send.go). That node gives it to the partition (forwarded.go).
//     With remote replication, the partition holds the batch for a while (remote.go).
//
// The second stage (outcome.go) runs in the same order:
//
//  4. It waits for the outcomes, and retries the batches that were not delivered (resend.go).
//  5. It responds when every batch has an outcome, or when the request's timeout is over (response.go).
//     The outcome of a batch that is still in flight then is unknown.
package produce
