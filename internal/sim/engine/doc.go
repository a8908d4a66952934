// Package engine runs a cluster on simulated machines, in one thread. It has their disks, clocks,
// network and power, and the scheduler that runs the workers of all processes, in an order that a
// seed decides. It knows nodes, but not the clients, faults and checks that use the cluster: it
// reports events to an Observer.
//
// Every worker of a node (a shard, an applier, the writer of the write-ahead log, background work)
// is one step function. A step is atomic in simulated time, except that the power may fail before
// any disk operation in it.
package engine
