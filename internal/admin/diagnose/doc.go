// Package diagnose finds the problems of a running cluster, and suggests actions. It is behind chronik cluster status,
// chronik cluster audit, the checks before a node is stopped, and the same pages of the console. It only reads, through
// package client.
//
// An Overview is a snapshot of the cluster's state, and its check methods produce findings. An Audit has the findings
// about security settings. A finding is a fault, which makes the cluster unhealthy, or a note, which is only advice.
//
// A move is a partition reassignment. To drain a node is to move all replicas off it. A degraded node is running, but is
// slow or has a broken connection to another node. A hidden topic is a topic that the user may not describe.
package diagnose
