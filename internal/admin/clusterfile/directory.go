package clusterfile

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

var extensions = []string{".yaml", ".yml", ".json"}

// FilesIn returns the paths of the YAML and JSON files in and below a directory, sorted by name. It fails if there is
// none, or if anything can't be read, because pruning would remove what a skipped file lists.
func FilesIn(dir string) ([]string, error) {
	paths, err := walk(dir)
	if err == nil && len(paths) == 0 {
		return nil, fmt.Errorf("the directory %s has no file that ends in %s", dir, strings.Join(extensions, ", "))
	}
	return paths, err
}

// walk follows symbolic links and skips hidden entries, so it finds each file of a mounted Kubernetes ConfigMap once.
// A cycle of links ends with the operating system's error.
func walk(dir string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), ".") {
			continue
		}
		path := filepath.Join(dir, entry.Name())
		switch info, err := os.Stat(path); {
		case err != nil:
			return nil, err
		case info.IsDir():
			below, err := walk(path)
			if err != nil {
				return nil, err
			}
			paths = append(paths, below...)
		case slices.Contains(extensions, strings.ToLower(filepath.Ext(path))):
			paths = append(paths, path)
		}
	}
	return paths, nil
}
