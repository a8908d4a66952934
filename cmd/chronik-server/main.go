// Command chronik-server runs a node of Chronik, a Kafka-compatible streaming server.
package main

import (
	"os"

	"github.com/chronik-go/chronik/internal/ui/cli"
)

func main() {
	os.Exit(cli.Server(os.Args[1:], os.Stdout, os.Stderr))
}
