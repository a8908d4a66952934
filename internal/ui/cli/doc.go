// Package cli implements the command line. root.go assembles the commands, and each command is in the file
// of its name.
//
// Most commands manage a running cluster: topics, records, groups and replica placement. They are ordinary
// Kafka clients, so they work with every version of Chronik, and with Kafka itself. Their shared code is
// in session.go. Each prints a table, or JSON with -o json, to standard output. Progress and warnings go
// to standard error. Errors suggest the next step.
//
// The other commands run nodes or read their files: server, cluster up, log and recover. They need POSIX,
// so they are built for Unix only (node_unix.go). On other systems they fail with an explanation
// (node_other.go).
package cli
