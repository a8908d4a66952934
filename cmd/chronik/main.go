// Command chronik administers a cluster, produces and consumes records, and checks data directories. When
// invoked as chronik-server it runs the server, so that a package needs only one binary. When invoked as
// kafka-topics or a similar name, it emulates that Kafka tool.
package main

import (
	"os"
	"path/filepath"

	"github.com/chronik-go/chronik/internal/table/command"
	"github.com/chronik-go/chronik/internal/ui/cli"
	"github.com/chronik-go/chronik/internal/ui/kafkatools"
)

func main() {
	name := filepath.Base(os.Args[0])
	if kafkatools.Has(name) {
		os.Exit(kafkatools.Main(name, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
	}
	if name == "chronik-server" {
		os.Exit(cli.Server(os.Args[1:], os.Stdout, os.Stderr))
	}
	os.Exit(cli.Main(os.Args[1:], os.Stdout, os.Stderr, append(own(), command.New())...))
}
