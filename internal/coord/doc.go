// Package coord is the runtime shared by the group and transaction coordinators. A coordinator is a
// state machine that persists its state in an internal topic.
//
// Each group id or transactional id maps to one partition of that topic, and the partition's leader is
// its coordinator. A Runtime has a Shard for each local replica, with this lifecycle:
//
//  1. When this node becomes the partition's leader, the shard creates an empty State and replays
//     the log into it, in chunks (Runtime.Step). Requests get ErrLoading until that is done.
//  2. Requests then run on the State one at a time, under the shard's lock (Ask). Their responses
//     are sent once a quorum has confirmed that this node is still the leader.
//  3. The State appends the records that must survive a leader change (Shard.Append). An append
//     is bound to the term whose log the State has read: if leadership was lost and regained in
//     between, the log rejects it.
//  4. If the outcome of an append is unknown, only the log can tell whether the append took place.
//     The shard drops the State and replays the log into a new one.
//  5. When the leadership ends, the State answers every request that still waits (State.Unloaded).
//
// A State need not keep everything in memory. It can read its records again (Shard.Read).
//
// Clients can change a State in their transactions (Transactional). Such a change is pending until the log has the
// transaction's commit or abort marker, which is written through the shard too (Shard.EndTransaction).
//
// A shard has no goroutine, and no request blocks one. The shard runs when it is called, when one of its appends
// completes and when its next timer is due. A request that has to wait is a callback that the State keeps. Time comes
// from an injected clock, so that a simulator can repeat every run.
//
// A term is a Raft term of the partition. A load is the replay in step 1. A run is the lifetime of one State, from its
// creation until the shard drops it.
package coord
