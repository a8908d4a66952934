// Package daemon runs a node as a process. Its Main is the whole of chronik-server and of chronik server.
//
// It owns what belongs to the process rather than to the node: the command line and --check (flags.go), signals and
// exit codes (daemon.go), the limits on memory and open files (memory.go, files.go), and the reports to systemd
// (supervisor.go). The tests that start real processes are in package cli, which builds the programs.
package daemon
