// Package session connects one command of the command line to a cluster and to its user. Options has the connection
// flags, the profile and the credentials, and opens a Session. A Session has the Kafka client and the command's output:
// a table or JSON on standard output, and notes, warnings and progress on standard error.
//
// The packages cli, records and table/command have the commands.
package session
