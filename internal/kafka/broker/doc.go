// Package broker answers Kafka requests. Each API has a file, whose name begins with the API's key.
//
// internal/kafka/server passes on a request in two stages:
//
//  1. The first runs on the connection's reader, in the order of the requests. It decodes the
//     request. For Produce it also gives the batches to their partitions, or to the ordered stream
//     to another node, and waits where there is no capacity for them. So the batches of a
//     connection stay in order.
//  2. The second runs on the connection's writer, in the same order. It may wait, and every wait is
//     bounded.
//
// The broker decides nothing that is replicated: partitions and the controller do that. No other
// package knows Kafka's error codes (errors.go).
//
// An API's file has everything that is particular to the API: its versions, the shape of its
// requests, its rules and its handler. To add an API, add such a file and its test. Code that
// several APIs use is in
//   - shared.go: topics, partitions, leaders and errors;
//   - admin.go: requests that change the cluster's metadata;
//   - configs.go: configs of topics, brokers and groups;
//   - groups.go: the coordinator of a consumer group;
//   - peer.go: requests that this node sends to others on behalf of clients, and those that it gets
//     from them;
//   - answers.go: the memory of large answers.
//
// To read the package, begin with api.go, which defines an API, and conn.go, which takes a request
// through both stages. 12_heartbeat.go is a small API. The two large ones have more files:
// resend.go belongs to Produce, and fetch_*.go and nearest.go belong to Fetch.
//
// Three packages below have no API in them:
//   - proxy sends batches and requests to the nodes that can answer them, and keeps batches in
//     order;
//   - capacity bounds the memory of requests and answers;
//   - wire checks the form of a request before it is decoded.
package broker
