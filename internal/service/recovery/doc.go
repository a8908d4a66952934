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
package recovery
