// Package recovery continues Raft groups that have lost their majority for good, when an operator
// orders it. Afterwards every acknowledged record that a survivor holds is there at its offset.
//
// # A partition
//
// The metadata have the stage of each recovery (metadata.Recovery). Their leader takes the steps
// (drive.go) by calling the nodes (calls.go). Each step can be repeated, so any leader can go on.
//
//  1. The surviving replicas stop exchanging messages, and report how far their logs go.
//  2. The best log is chosen, and a term far above the old ones. Its replica commits all entries,
//     and discards the other members (multiraft.Survivor). It serves readers from then on.
//  3. Open transactions are committed or aborted (txn.Coordinator.Settle).
//  4. Groups' offsets are lowered to the end of the log (group.Lower).
//  5. The partition takes records again, and the controller gives it new replicas.
//
// Service.Elect begins this while the metadata have a majority.
//
// # A cluster
//
// Order writes a new incarnation into the identity of a stopped node, and changes nothing else. At
// its next start, Found has the other survivors follow that incarnation, takes the best metadata
// among them, and makes the node their only voter. In these metadata, the recovery of all
// partitions without a majority has begun (controller.Refound).
package recovery
