// Command chronik administers a cluster, reads and writes records, and checks data directories.
// Under the name chronik-server it is the server, so that a package needs only one program.
// Under names such as kafka-topics it stands in for Kafka's tools.
package main

import (
	"os"
	"path/filepath"

	"github.com/chronik-go/chronik/internal/ui/cli"
	"github.com/chronik-go/chronik/internal/ui/kafkatools"
)

func main() {
	name := filepath.Base(os.Args[0])
	if kafkatools.Has(name) {
		os.Exit(kafkatools.Main(name, os.Args[1:], os.Stdout, os.Stderr))
	}
	if name == "chronik-server" {
		os.Exit(cli.Server(os.Args[1:], os.Stdout, os.Stderr))
	}
	os.Exit(cli.Main(os.Args[1:], os.Stdout, os.Stderr, own()...))
}
