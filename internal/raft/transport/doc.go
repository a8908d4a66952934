// Package transport carries messages between the nodes of a cluster.
//
// Each node opens three streams to each of its peers: control (votes, heartbeats, responses), bulk
// (log entries, segment bytes) and forward (requests that are handled in the order sent). gRPC
// opens them all, on one connection that RPCs (calls) use as well. The frames of control and bulk then
// travel on connections of their own (frame_conn.go), so that neither waits behind other bytes. If
// nothing but gRPC reaches the peer, they travel on their streams.
//
// Messages in the other direction use the streams that the peer's Client opened. A frame carries
// the messages of many Raft groups. Payload bytes go from the sender's slices to the socket without
// being encoded again. On arrival they are copied once, into memory that the garbage collector
// owns.
//
// # Guarantees
//
//   - Order: messages that one goroutine sends to a peer on the same stream arrive in that order.
//     Some may be missing.
//   - Loss: a message may be lost. Handler.HandleDropped then reports it, once for each burst, Raft
//     group and replica, and for every MsgSnap. Messages already handed to the socket when a stream
//     breaks count as lost, although they may have arrived.
//   - Identity: a message (Envelope), call or forwarded request reaches a Handler only if both nodes agree on the
//     cluster id, its incarnation (a random number that each disaster recovery replaces), the node ids and
//     the protocol version.
//   - Connection: a peer counts as connected while all its streams are open and it answers on them.
//   - Bounds: Client.Send never blocks. Every queue has a limit in bytes, and every wait has a
//     deadline.
//
// A peer that can't be reached is normal. The client logs it once and tries again after pauses that
// grow and vary at random. It tries at once when the peer itself connects to this node.
//
// A session is one connection to a peer together with its three streams. An outbox is the send queue of the control or
// the bulk stream. A burst is a series of dropped messages to one replica. A mark is a token that a node regularly adds
// to its data directory and sends to its peers: a node that lacks a mark which a peer remembers is running on an old
// copy of its disk.
package transport

//go:generate ./generate.sh
