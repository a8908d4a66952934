//go:build unix

// Command chronik-server runs a node of Chronik, a Kafka-compatible streaming server.
package main

import (
	"os"

	"github.com/chronik-go/chronik/internal/daemon"
	"github.com/chronik-go/chronik/internal/node"
	"github.com/chronik-go/chronik/internal/ui/console"
)

func main() {
	newConsole := func(n *node.Node) node.Console { return console.New(n) }
	os.Exit(daemon.Main(os.Args[1:], newConsole, os.Stdout, os.Stderr))
}
