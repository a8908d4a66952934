// Command chronik administers a cluster, reads and writes records, and checks data directories.
// Under the name chronik-server it is the server, so that a package needs only one program.
package main

import (
	"os"
	"path/filepath"

	"github.com/chronik-go/chronik/internal/ui/cli"
)

func main() {
	if filepath.Base(os.Args[0]) == "chronik-server" {
		os.Exit(cli.Server(os.Args[1:], os.Stdout, os.Stderr))
	}
	os.Exit(cli.Main(os.Args[1:], os.Stdout, os.Stderr, own()...))
}
