// Package remote replicates records between racks through object storage, which costs less than traffic between zones.
// Raft does not know of it: every log still holds the records, and an entry is committed when a majority has synced it.
//
// No fault of the bucket loses, reorders or blocks a record. A batch waits here for a bounded time before it is proposed,
// and whatever did not travel through the bucket by then is sent directly.
//
// On the leader's node a batch takes these steps:
//
//  1. Hold adds its records to the node's open object (queue.go).
//  2. The object is closed when it is old or large enough. It gets one encrypted section for each follower, and is
//     uploaded (section.go, transfer.go).
//  3. An announcement tells each follower where its section is. The follower downloads it, and confirms (download.go).
//  4. The object's batches are released to their partitions when the followers have answered, or have had enough time
//     (object.go). The object is then deleted. Each partition keeps its own batches in order.
//  5. Replace puts references in place of the records in appends to the followers that have confirmed (offers.go).
//
// On the follower's node, Expand rebuilds such an append before Raft sees it (references.go). If the records are gone, it
// drops the append. Each reference is sent once, so Raft's retransmission carries the records.
//
// A bucket or a follower that fails three objects in a row is left out until enough probes have succeeded
// (breaker.go, probe.go). A node with too little traffic
// mostly holds nothing (rest.go). The object of a failed upload or deletion is deleted later (leftovers.go).
// Nothing is stored that a later process needs.
package remote
