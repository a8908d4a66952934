// Package timesync gives a node its trusted time, which is the source of every timestamp and deadline that the node
// stores or acts on.
//
// In a cluster of three or more nodes, the guarantee is that one wrong clock causes nothing to be deleted, expired,
// aborted or delivered early, beyond a tolerance of one second plus a round trip between nodes.
//
// Trusted time advances with the machine's monotonic clock, so a jump of the wall clock does not move it. Only a
// comparison with the peers' clocks does (vote.go). A node opens no partition before its first comparison. If two
// nodes disagree, no third responds, and neither has seen its clock jump, either of them may be right. The time is
// then an interval, as in Spanner's TrueTime (Corbett et al., OSDI 2012): new timestamps use the end of the interval,
// and deadlines are checked against its start.
//
// A cluster of one or two nodes can't outvote a clock, so its nodes follow their own. After a large forward jump they
// postpone deletion by age (postpone.go). A file in the data directory reveals a jump across a restart (file.go). The
// file describes only this machine, so backups, standbys and recoveries have no need of it.
//
// Within the package, each clock is represented by its offset from the steady time, which is the wall time at the
// start of the process plus the monotonic time since. An offset stays constant for as long as nobody sets that clock.
// A node's time is confirmed if it derives from a time that other nodes have agreed with, or is in dispute with one.
package timesync
