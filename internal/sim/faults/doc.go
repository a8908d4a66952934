// Package faults decides which faults occur in a simulated cluster, and when. A plan is drawn from a
// seed before the run, so that a part of it can be repeated. There are faults of machines, disks, links
// and clocks, reassignments and leadership transfers, repeated power cuts (storms), and membership
// changes.
//
// The Nemesis injects the planned faults during the first phase of a run, whose duration is called chaos. Then the
// cluster is healed, which ends all faults. To draw a value is to choose it with the seed's random numbers. A move is a
// partition reassignment. An image is a node's view of the cluster metadata. A data directory is retired once the
// cluster has removed or replaced it.
package faults
