// Package connect tests the pipeline of docs/connect.md, with the files, commands and query of that page. Debezium sends the
// changes of a PostgreSQL table through a secured cluster into a second database and an Iceberg table, while processes are killed.
//
// "make suite NAME=connect" installs the other programs and runs the test.
package connect
