//go:build !unix

package session

import "os"

// LeadsTerminal returns false: this system does not tell whether a person typed the command.
func LeadsTerminal(*os.File) bool { return false }
