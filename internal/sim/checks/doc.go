// Package checks has the invariants of a cluster, and finds violations. Clients report their requests
// and the responses to it, and it reads the logs of the replicas and of the group coordinators. Some
// checks run all the time, and others when the faults are over and all replicas are equal.
//
// The state is in Model, which embeds the cluster. Files have one subject each: batches and
// replicas (model.go, replicas.go), compacted partitions, topics as linearizable registers
// (history.go), groups and their logs, reassignments, quorums, and throttles.
//
// # Batches and replicas
//
//   - Every acknowledged batch is at its offset on every replica in the end, and on the new leader
//     after each power cut. It is at one offset only, however often it was sent.
//   - An offset has one value, and replicas are equal byte by byte. Watermarks, log starts and
//     terms only grow, and a new leader shows no less than an earlier leader or a consumer has
//     seen.
//   - A term has one leader, and no replica votes for two candidates in it.
//   - A reader of a compacted topic finds the last record of each key below the high watermark, or
//     a tombstone of it that has expired and no older record. Each record that it lacks was
//     followed by a later one with the same key.
//
// # Groups
//
//   - A generation, an assignment or a committed offset is in the log before a member is told it.
//   - A partition is assigned to a member after its previous owner has given it back or left.
//   - No member is removed that was heard from within its session timeout. A static member that restarts
//     within its session keeps generation and assignment, and its old instance is fenced.
//   - Groups and offsets disappear only by deletion or expiry, and do not come back.
//
// # Transactions
//
//   - Readers of committed records get a transaction in all partitions or in none, and never twice.
//     They get it if its producer was told that it is committed, and never if it was aborted.
//   - Once InitProducerId is answered, no request of an earlier producer with the transactional id
//     has an effect, and none of its transactions is open.
//   - A producer is fenced only by a newer one, or by its transaction's timeout.
//   - The last stable offset never goes back, and is never above the high watermark.
//   - All replicas list the same aborted transactions, and those follow from the markers.
//
// # Share groups
//
//   - Each record that the log keeps is eventually accepted or written to the DLQ.
//   - A fetch that begins after an acceptance or rejection was answered does not get the record.
//   - No two members hold a record in one term, and none gets one of an aborted transaction.
//   - A delivery count rises with each release, and never exceeds the limit.
//   - Only an administrator lowers a start offset, and replicas have equal state at equal indexes.
//
// # Streams groups
//
//   - No task is active twice, and no process has two copies of one.
//   - A former owner's commit never replaces its successor's.
//   - After healing, each task is active and has its standby, and nothing moves any more.
//   - A process that joins then gets a stateful task only when it has caught up.
//
// # Schemas
//
//   - An id means one schema forever, and every node finds a registered one (clients.SchemaLoad).
//
// # Authorization and quotas
//
//   - A user is denied every request that no ACL has allowed since Bound before the request, and
//     served every request that was allowed for all that time. A deleted user can't authenticate and is
//     disconnected.
//   - A client gets no more of a node than its quota: the rate, the burst allowance, and one request for
//     each connection beyond them. It is throttled for exactly as long as its quota is used up.
//   - No node ever applies a quota alteration partially.
//
// # Cluster changes
//
//   - Operations on topics, configs and committed offsets are linearizable, producer ids are
//     unique, and all nodes hold the same metadata, byte by byte.
//   - A reassignment ends with the requested replicas, or with the previous ones if it was
//     cancelled. Automatic reassignments converge.
//   - A retired data directory is rejected, and a removed node is rejected permanently.
//   - Learners are sent no more than their throttle allows, except for one second's
//     worth and one message on credit.
//
// # Progress
//
// Within a bound after the last fault, topics can be created, every partition takes writes, every
// group has consumed everything, every transactional producer commits, and replicas are equal.
//
// # Terms
//
//   - To heal the cluster is to end all faults. A violation is a failed check, and ends the run.
//   - Permanent topics exist for the whole run. Transient topics are created and deleted during the run.
//   - An image is a node's view of the cluster metadata. A move is a partition reassignment.
//   - A node is unrecoverable when disk corruption has stopped it permanently.
//   - A data directory is retired once the cluster has removed or replaced it.
//   - A classic group uses JoinGroup and SyncGroup. A consumer group uses the protocol of KIP-848.
//   - A tag is the unique number that the simulator gives a transaction, and writes into its records.
//   - A job is a record for a share group with per-key ordering and delayed delivery.
//   - The bucket is the cluster's object store. An object list names the objects that hold a partition's log. A pin is
//     an object list that is saved for a backup. A backup's manifest names the pin of each partition.
package checks
