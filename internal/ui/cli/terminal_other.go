//go:build !unix

package cli

import "os"

// leadsTerminal returns false: this system does not tell whether a person typed the command.
func leadsTerminal(*os.File) bool { return false }
