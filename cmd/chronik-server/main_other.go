//go:build !unix

package main

import (
	"os"

	"github.com/chronik-go/chronik/internal/daemon"
)

func main() {
	os.Exit(daemon.Refuse(os.Stderr, "chronik-server"))
}
