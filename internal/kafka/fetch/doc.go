// Package fetch handles Fetch requests. An Engine owns a node's fetch sessions, and what the node has learned about its
// peers' replicas and network links.
//
// The package uses these terms:
//   - In proxy mode, clients reach all nodes through a single endpoint, so a node fetches from
//     other nodes, its peers, on their behalf.
//   - A read (fetchRead) is the state and result of one partition within a fetch.
//   - A span is a range of a segment file whose batches stay there until the client is ready for them.
//   - The bucket is the object storage that holds the records of tiered topics.
//
// A fetch needs no Raft round trip. It travels through the package in these steps:
//
//  1. The request and its session give the list of partitions (session.go). A session leaves out those that are
//     parked, because they have not changed since the client has read them to their end (parking.go).
//  2. Each partition is authorized (authorize.go), and gets the replica that serves it (resolve.go). A
//     consumer in another rack may be sent to a follower (nearest.go).
//  3. In proxy mode, other nodes are asked for the partitions that this node can't serve (remote.go). A follower that
//     stands in for the leader first asks it for the high watermark (confirm.go).
//  4. If the client wants more than one byte, the fetch measures what the logs have for it (measure.go).
//  5. While that is not enough, it sleeps until enough may have been written, and checks the permissions again
//     (poll.go). It holds no records.
//  6. It reads the local partitions (read.go). Their records stay in the files where possible (memory.go).
//  7. The response refers to the files and buffers that have the records, and holds them until it has
//     been sent (response.go, encode.go).
package fetch
