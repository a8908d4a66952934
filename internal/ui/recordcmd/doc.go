// Package recordcmd implements the commands that write and read records, and their schemas: chronik produce, consume
// and schema.
//
// A position is a place in a log as users type it, such as an offset, a time or "end". A job is a record that a share
// group consumes, and a worker is a consumer that runs a command for each job. Package worker runs those commands.
package recordcmd
