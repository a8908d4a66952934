package kafkaenv

import (
	"bytes"
	"cmp"
	"os"
	"path"
	"path/filepath"
)

// chooseDataDir sets --data-dir, and refuses directories that hold Kafka's data. It only reads them.
func (t *translation) chooseDataDir() {
	dirs := list(cmp.Or(t.get("log.dirs"), t.get("log.dir")))
	switch {
	case t.node.IsGiven("data-dir"):
		dirs = []string{t.node.DataDir}
	case len(dirs) > 0: // The node takes the first one by itself.
	case t.inImage():
		dirs = t.imageDirs()
		t.node.Suggest("data-dir", dirs[0], "the image")
	default:
		dirs = []string{t.node.DataDir}
	}
	for _, dir := range dirs {
		if _, err := os.Stat(filepath.Join(dir, "meta.properties")); err == nil {
			t.reject("%s holds Kafka's data, which Chronik can't use and has not touched: give this node a new volume. "+
				"To keep the records, run Kafka on the old one and copy them with a link (chronik link create, docs/cluster-links.md)", dir)
			return
		}
	}
}

// imageDirs returns the default data directories of Kafka's images, with the directory to use in front. It prefers a
// directory that has a node's data, then one on a mounted volume, and then the image's own volume.
func (t *translation) imageDirs() []string {
	var dirs []string
	var used, mounted string
	for _, dir := range []string{"/bitnami/kafka/data", "/tmp/kraft-combined-logs", "/tmp/kafka-logs", "/var/lib/kafka/data"} {
		full := filepath.Join(t.Root, dir)
		if t.existing(dir+"/node.json") != "" {
			used = cmp.Or(used, full)
		}
		if t.onVolume(dir) {
			mounted = cmp.Or(mounted, full)
		}
		dirs = append(dirs, full)
	}
	return append([]string{cmp.Or(used, mounted, dirs[len(dirs)-1])}, dirs...)
}

// onVolume reports whether a directory, or one above it, is a mount point. A mounted /tmp does not count,
// because it is often a tmpfs.
func (t *translation) onVolume(dir string) bool {
	mounts, _ := os.ReadFile(filepath.Join(t.Root, "/proc/self/mounts")) // Without it, no volume is known.
	for ; dir != "/" && dir != "/tmp"; dir = path.Dir(dir) {
		if bytes.Contains(mounts, []byte(" "+dir+" ")) {
			return true
		}
	}
	return false
}
