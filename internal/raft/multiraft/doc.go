// Package multiraft runs a node's many Raft groups on a fixed number of goroutines.
//
// A Service holds the Replicas of a node. Each replica belongs to one shard, which alone uses its
// etcd RawNode, and to one applier, which alone gives committed entries to its StateMachine. Shards
// and appliers are step functions: in production each has a goroutine, and a simulator calls them
// on one thread in an order of its choosing. spread.go chooses the shard of a replica.
//
//	network ─► inbox ─► shard: step, prepare+propose, Ready ─┬─► Sender   (appends leave before the local fsync)
//	                      ▲                                  ├─► wal      (durable → responses)
//	                      └──── responses ◄──────────────────┴─► applier  (StateMachine.Apply → waiters)
//
// A replica's state is divided by the goroutine that may use it:
//   - Replica (replica.go) is the handle for any goroutine. It has the published state, and posts requests.
//   - driver (driver.go) belongs to the shard. It has the RawNode, and states the invariants of the indexes. Most of
//     its parts are in the packages below this one, which docs/internals/architecture.md shows in one picture.
//   - machine (applier.go) belongs to the applier.
//
// To follow a proposal, read propose.go, ready.go, output.go and applier.go in this order. shard.go and input.go
// deliver the events between them.
//
// These terms are used throughout:
//   - A fenced replica takes no further part in its Raft group, because of corruption or a broken
//     invariant (fence.go).
//   - An ineligible replica takes part in everything, but should not lead (package leadership).
//   - The log is the node's write-ahead log (package wal), or one replica's part of it.
//   - A checkpoint is a state machine's state at an index, stored in the log. A restart begins there. Its local part
//     describes this replica's own files, and is not replicated.
//   - The no-op is the empty entry that a new leader commits first. The leader is ready once it has applied it.
//   - A waiter holds the callbacks that wait for the outcome of a proposed entry.
//   - A cached entry was acknowledged before its fsync, so a power failure can lose it (package caching).
//   - An idle Raft group sleeps: it gets no ticks and sends no heartbeats (sleep.go). Pulses, which are heartbeats
//     between nodes, detect failures meanwhile.
//   - To stage a snapshot is to fetch the data that it describes, before the snapshot is installed (snapshot.go).
//   - A hold is a pause of proposals on a node, which point-in-time backups use (hold.go).
//
// The raft library leaves these rules to its user. The numbers, here and in other comments, are
// those of docs/internals/raft.md.
//   - Writes to the log and to the state machine happen in order for each replica. A replica's
//     responses to itself go straight to its shard's inbox, never through the network, and are
//     never dropped (12).
//   - A candidate requests votes only once its new term is on its own disk. The library would
//     request them earlier (12).
//   - An entry stays readable in the log until raft has been told that it is applied. Raft is told
//     a moment after the applier has applied it (10).
//   - The shard gives raft a membership change before it tells raft that the entry is applied (12).
//     It ignores a change at or below a snapshot that raft has accepted.
//   - A waiter names index and term. If the entry applied at that index has that term, the proposal
//     succeeded. If it has another term, the proposal is lost. If a snapshot covers the index, the
//     outcome is unknown (3).
//   - A panic in one Raft group fences this replica and nothing else (10).
package multiraft
