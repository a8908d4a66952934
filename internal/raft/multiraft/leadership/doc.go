// Package leadership decides when a replica campaigns, transfers its leadership, or quiesces its
// idle Raft group (sleep). It reads no clock and sends nothing: an Observation goes in, and a
// Decision comes out.
//
// Plain Raft has one rule (paper, section 5.2): a follower that hears no leader for an election
// timeout campaigns. The raft library applies it whenever it gets ticks, so the usual decision is
// Tick. Every other decision changes only when an election or a transfer begins. The library still
// decides each vote, so no rule of this package can make two leaders of one term.
//
// The exceptions, with the numbers of docs/internals/raft.md:
//
//   - An ineligible replica should not lead, because its records are corrupt or its disk is full
//     (7, 11). It votes and appends like any other. It does not campaign, refuses the leadership,
//     and transfers the leadership that it has. It leads all the same if it is the only voter, if
//     the leader leaves the group and has chosen it, or if there has been no leader for a long
//     time: corruption can only be repaired while there is one.
//   - A silent replica on a live node is slow, not dead (25). An election costs more than the
//     heartbeats that it replaces, so thousands of groups on overloaded nodes would keep each other
//     from ever having leaders. For Leniency election timeouts a follower waits for such a leader,
//     and a leader counts such followers as active. A follower that waits still votes.
//   - The followers of a leader on a dead node campaign at once, in the order of their ids (16).
//   - A leader whose disk is stalled is outpaced if the voters on faster nodes are a majority. It
//     transfers its leadership to one of them (11).
//   - An election gets more time while the disk is slow, because votes wait for it (28).
//   - A replica on a degraded node is sidelined while the voters on healthy nodes are a majority
//     (26). It acts as an ineligible one does. If it does not transfer leadership in time, a
//     follower deposes it.
//   - A leader with nothing to do puts its group to sleep (16).
//
// A node is live if its pulses, the heartbeats between nodes, arrive. It is degraded if the cluster has detected a gray
// failure there. A leader yields when it transfers its leadership because it should not lead. A follower deposes a
// leader by starting an election in which the others vote although they still hear that leader.
package leadership
