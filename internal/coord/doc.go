// Package coord runs coordinators: state machines that keep their state in an internal topic, as
// the coordinator of consumer groups does.
//
// Each id that a coordinator manages (a group's, for example) belongs to one partition of the
// topic, and the leader of that partition coordinates it. A Runtime has a Shard for each partition
// of which this node has a replica, and does the work for it that every coordinator needs:
//
//  1. When this node becomes the partition's leader, the shard creates an empty State and replays
//     the log into it, in chunks (Runtime.Step). Requests get ErrLoading until that is done.
//  2. Requests then run on the State one at a time, under the shard's lock (Ask). Their answers
//     leave the shard once a quorum has confirmed that this node still coordinates.
//  3. The State appends the records that must survive a change of leader (Shard.Append). An append
//     is bound to the term whose log the State has read: if the leadership has left and returned in
//     between, the log refuses it.
//  4. If the outcome of an append is unknown, only the log can tell whether the append took place.
//     The shard drops the State and replays the log into a new one.
//  5. When the leadership ends, the State answers every request that still waits (State.Unloaded).
//
// Clients can change a State in their transactions (Transactional). Such a change is pending until
// the log has the transaction's marker, which is written through the shard too
// (Shard.EndTransaction).
//
// A shard has no goroutine, and no request blocks one. The shard runs when it is called, when one
// of its appends completes and when its next timer is due. A request that has to wait is a callback
// that the State keeps. Time comes from an injected clock, so that a simulator can repeat every
// run.
package coord
