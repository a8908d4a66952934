// Package placement decides which nodes hold and lead each partition. It reads no clock and does no I/O. One model of
// the nodes' capacity and load (model.go, shares.go) serves new partitions (Placer), drains and balancing (Make), and
// manual plans (Spread). The controller executes plans a few reassignments at a time, and the CLI displays them.
//
// These are the goals of a plan, in order of priority:
//
//  1. Nodes that leave hold nothing (evacuate.go).
//  2. No disk is nearly full while others have space (safety.go).
//  3. The replicas of a partition are in as many racks as possible (safety.go). Only the first goal may undo this.
//  4. Each node holds its share of the replicas and of the bytes (balance.go).
//  5. Nodes lead equally many partitions of each topic, and then in total (leaders.go).
//  6. Nodes lead equal traffic (traffic.go). The last two goals copy nothing.
//
// Repeated planning converges, because every move makes progress toward its goal and undoes no earlier goal. As in
// Cruise Control and CockroachDB's allocator, a band around each node's share keeps small changes from causing moves.
// The third and fourth goals wait for what lasts (history.go, imbalance.go), and forecast.go tells an operator.
//
// A node is leaving if an operator has drained it, or if it has been unreachable for too long. A move is a planned
// reassignment, and a change is a reassignment in progress. A change's target is the replica set that the partition
// will have afterwards.
package placement
