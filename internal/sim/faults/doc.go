// Package faults decides which faults occur in a simulated cluster, and when. A plan is drawn from a
// seed before the run, so that a part of it can be repeated. There are faults of machines, disks, links
// and clocks, reassignments and leadership transfers, repeated power cuts (storms), and membership
// changes.
package faults
