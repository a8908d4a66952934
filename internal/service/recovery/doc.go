// Package recovery implements operator-initiated recovery of Raft groups that have permanently lost their quorum
// (unclean leader election). Afterwards every acknowledged record that a survivor or the newest object list in the
// bucket holds is there at its offset.
//
// # A partition
//
// The metadata have the stage of each recovery (metadata.Recovery). The controller takes the steps by calling the
// nodes. Each step can be repeated, so any later controller can continue.
//
//  1. The surviving replicas stop exchanging messages, and report how far their logs go (survey.go). If none continues
//     the newest list (bucket.go), they are set aside, and a new replica imports the list (metadata.Import). It is the
//     only survivor then.
//  2. The best log is chosen, with a term far above the old ones (choose.go). Its replica commits all entries and
//     discards the other members (multiraft.Survivor). It serves readers from then on.
//  3. Open transactions are committed or aborted (settle.go, txn.Coordinator.Settle).
//  4. The offsets of consumer groups are lowered to the end of the log (group.Lower).
//  5. The partition accepts writes again, and the controller gives it new replicas.
//
// Service.Elect begins these steps while the metadata have a majority.
//
// # A cluster
//
// Plan.Schedule writes a new incarnation into the identity of a stopped node, and changes nothing else. At the node's
// next start, Bootstrap makes the other survivors follow that incarnation, takes the best metadata among them with the
// bucket's later changes (saved.go), and makes the node their only voter. In these metadata, the recovery of all
// partitions without a majority has begun (controller.Rebootstrap). The excluded nodes stop when they learn of it
// (bootstrap.DecideFence).
//
// The decisions are functions that neither wait nor write: summarize, continuedBy, chooseLogs, planElection, lastSteps,
// decideEndings, bestMetadata, recoveredMirror and mayFollow. The code around them collects their input and executes
// their results.
//
// # Terms
//
// A survivor is a node or replica whose data still exist. A survey collects the replicas' reports on their logs. The
// bucket is the cluster's object storage, and a list is a partition's index of its objects there. A survivor continues
// a list if it has all the listed records. An image is a snapshot of the cluster's metadata, and a round is one pass
// over the pending recoveries of an image.
//
// An incarnation is the random number that a cluster gets from a recovery. Nodes of different incarnations reject each
// other, and a node follows a recovery by adopting its incarnation. A node that a recovery has excluded is fenced: it
// refuses to run. A transaction is torn if it is aborted because no coordinator knows its outcome, although other
// partitions may have committed it. A mirror is a read-only topic that a link replicates from another cluster.
package recovery
