// Package cli implements the command line. root.go puts the commands together, and a command's file has its name.
//
// Most commands work with a running cluster: topics, records, groups, and the placement of partitions. They are
// ordinary Kafka clients, so they work with every version of Chronik, and with Kafka itself. session.go has what they
// share. Each prints a table for people, or JSON for programs (-o json), to its standard output. Progress and warnings
// go to standard error. Errors give the next step.
//
// The other commands run nodes or read their files: server, cluster up, log and recover. They need POSIX, so their
// files are built for Unix only (node_unix.go), and other systems get commands that say so (node_other.go).
package cli
