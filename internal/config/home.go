package config

import (
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strings"
)

// ExpandHome replaces the ~ at the beginning of a path by the user's home directory. Shells do that
// neither in files nor after --flag=. The path stays as it is if it exists under that very name, or
// if the user has no home directory.
func ExpandHome(path string) string { return expandHome(path, exists) }

func expandHome(path string, inUse func(path string) bool) string {
	if !inHome(path) || inUse(path) {
		return path
	}
	home, err := os.UserHomeDir()
	if err != nil {
		u, err := user.Current() // services may run without $HOME
		if err != nil || u.HomeDir == "" {
			return path
		}
		home = u.HomeDir
	}
	return filepath.Join(home, path[1:])
}

func inHome(path string) bool { return path == "~" || strings.HasPrefix(path, "~/") }

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// ExpandPaths applies ExpandHome to the paths of a node. Load calls it. Releases up to ca231d9d treated ~ as the name
// of a directory, and a node must not lose the data that it has there.
func ExpandPaths(n *Node) {
	for _, s := range settings() {
		path := s.get(n)
		if s.kind != "dir" && s.kind != "file" || !inHome(path) {
			continue
		}
		inUse := exists
		if s.name == "audit-log" { // the file may just have been rotated
			inUse = func(path string) bool { return exists(filepath.Dir(path)) }
		}
		expanded := expandHome(path, inUse)
		_ = s.set(n, expanded) // any text is a path
		if expanded != path {
			continue
		}
		why := "the user has no home directory"
		if inUse(path) {
			why = "that exists already"
		}
		full, _ := filepath.Abs(path)
		n.note("--%s %s means %s, below a directory with the name ~, because %s: give a path without the ~ at its beginning", s.name, path, full, why)
	}
}

// shellVariable matches $NAME, ${NAME} and $(COMMAND).
var shellVariable = regexp.MustCompile(`\$(?:[A-Za-z_]\w*|\{\w[^}]*\}|\(\w[^)]*\))`)

// noteVariables warns of each path that holds a shell's variable. The node uses the path literally. It
// creates no data directory at such a path, which would lie outside the volume that was meant.
func noteVariables(n *Node) {
	look := func(name, path string) {
		if v := shellVariable.FindString(path); v != "" { // The rest of a URL may hold a secret.
			n.note("%s: %s is taken as a part of the path, because only a shell replaces variables: write the path out", name, v)
		}
	}
	if v := shellVariable.FindString(n.DataDir); v != "" && !exists(n.DataDir) {
		n.problem("data-dir", "the records would be stored below a directory with the name %s, because only a shell "+
			"replaces variables: write the path out, or set %s", v, settingNamed("data-dir").env())
	}
	for _, s := range settings() {
		if s.kind == "dir" || s.kind == "file" || s.kind == "url" {
			look("--"+s.name, s.get(n))
		}
	}
	for _, l := range n.Listeners() {
		if l.CertsDir != n.CertsDir {
			look("--kafka-addr", l.CertsDir)
		}
	}
	look(OAuthKeys, n.Kafka[OAuthKeys])
}
