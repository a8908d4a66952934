package pod

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// WriteSettings copies a node's TOML file to chronik.toml in dir, and adds the zone as its rack.
func WriteSettings(dir, from, zone string) error {
	settings, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	// The line comes first, because a key below a table's header would belong to that table.
	return os.WriteFile(filepath.Join(dir, "chronik.toml"), fmt.Appendf(nil, "rack = %q\n%s", zone, settings), 0o600)
}

// WriteAdministrator writes the file admins in dir, for --bootstrap-user-file.
func WriteAdministrator(dir, name, password string) error {
	if strings.ContainsAny(name, ":\r\n") {
		return fmt.Errorf("the administrator's name %q has a colon or a line break: correct it", name)
	}
	return os.WriteFile(filepath.Join(dir, "admins"), []byte(name+":"+password+"\n"), 0o600)
}
