// Package broker implements the Kafka protocol APIs. Each API has a file, whose name begins with the API's key.
//
// The package uses these terms:
//   - An image is an immutable snapshot of the cluster's metadata. Its index is its position in the metadata log, which
//     is replicated by a Raft group called the metadata group.
//   - In proxy mode, clients reach all nodes through a single endpoint, and see one virtual
//     broker, the front. A node forwards their requests to other nodes, its peers.
//   - A permit (access.Permit, usually named may) is the proof that a request has been authorized, which forwarding
//     requires.
//   - An answer is a response, and a refusal is an error that a response reports.
//   - A node is live if this node can reach it. A live node is either healthy or degraded (a gray failure).
//   - A tag of package adminapi is a tagged field by which Chronik's own tools extend a Kafka request.
//   - A link copies topics from another cluster, and a mirror is such a copy.
//   - The bucket is the object storage for backups and tiered topics.
//   - A job is a record that a share group consumes.
//
// internal/kafka/server passes on a request in two stages:
//
//  1. The first runs on the connection's reader, in the order of the requests. It checks the client's
//     authentication, and decodes the request. An API whose requests must take effect in order, such as
//     Produce, does that part of its work here too.
//  2. The second runs on the connection's writer, in the same order. It may wait, and every wait is
//     bounded.
//
// The broker decides nothing that is replicated: partitions, coordinators and the controller do that.
//
// To read the package, begin with api.go, which defines an API. conn.go has a request's first stage, and call.go its
// second. 12_heartbeat.go is a small API.
//
// An API's file has its versions, its permissions, its audit events and its handler. The wire layouts of its messages,
// called shapes, are generated from kmsg into shapes_generated.go. docs/internals/hacking.md says how to add an API or
// a version.
//
// Handlers share the parts of Broker, which Broker.buildParts connects. None of them refers to Broker:
//   - clusterView, missingLeaders and frontBroker decide which brokers and leaders clients see;
//   - coordinators finds a coordinator, and coordinatorRouter forwards requests to it;
//   - producerIDs, transactionJoiner and markerWriter serve idempotent and transactional producers;
//   - authorizer and dlqAuthorizer have the authorization rules;
//   - nodeConfigs reads configs, and configEditor changes them;
//   - propagation waits until a metadata change has reached all nodes;
//   - elector runs leader elections, and healthReporter describes nodes and racks.
//
// peer.go takes the requests that other nodes forward for their clients.
//
// The sibling packages do not depend on Broker. Three of them do the work of the APIs that carry
// records, and own their state:
//   - produce, for Produce;
//   - fetch, for Fetch;
//   - sharefetch, for ShareFetch and ShareAcknowledge.
//
// These serve all APIs:
//   - request has a request's context, Kafka's error codes, and helpers for waiting and forwarding;
//   - access has authentication, authorization and quotas;
//   - proxy sends batches and requests to other nodes, and keeps batches in order;
//   - capacity bounds the memory of requests and responses;
//   - wire checks the form of a request before it is decoded.
//
// Tests that send Kafka requests are in this package, including those for the sibling packages.
package broker
