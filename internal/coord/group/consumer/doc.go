// Package consumer implements the state machine of a group that uses the consumer rebalance protocol (KIP-848). It
// tracks subscriptions, the target assignment, and each member's current assignment. A target is short for a target
// assignment. A classic member is a member that uses the classic protocol (JoinGroup, SyncGroup). An incarnation is one
// process lifetime of a static member.
//
// Three epochs show the progress of a group:
//
//  1. The group epoch rises when members, subscriptions or topics change.
//  2. An assignor on the server (uniform or range) computes a target assignment for the group
//     epoch. The target has the same epoch.
//  3. Each member moves to the target by itself, with its heartbeats. The member epoch is that of
//     the target that it has reached.
//
// During reconciliation, a member first revokes the partitions that are not in its target (state
// Unrevoked). It then receives its new partitions as their previous owners release them (state
// Unreleased). A partition therefore never has two owners.
//
// Every change of a Group is made with a Change. It collects the records to write, in Kafka's
// formats (records*.go), and can be undone if they can't be written. Replay restores the Group from
// these records. The package has no clock and no goroutines, and does not depend on the iteration order
// of maps. The time, the topics and the settings come from Env.
package consumer
