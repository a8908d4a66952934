package config

import (
	"cmp"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// RemoteReplication is the topic config with which records reach the followers in other racks through object storage.
const RemoteReplication = "remote.replication.enable"

// remoteReplicationCaveat is shown to whoever enables it.
const remoteReplicationCaveat = RemoteReplication + " is a preview, and makes each produce request take about half a second. " +
	"Tune the producers first: with Java's defaults a partition may take only 140 kB/s, and records expire beyond that. " +
	"Set linger.ms=100, batch.size=1000000, max.request.size=8000000 and buffer.memory=134217728. " +
	"All nodes need --remote-replication-url"

// ReplicatesRemotely reports whether a topic with these configs has remote replication.
func ReplicatesRemotely(set map[string]string) bool { return isTrue(set[RemoteReplication]) }

func hasRemoteReplication(n *Node) bool { return n.RemoteReplicationURL != "" }

// RemoteReplicationMemory divides RemoteReplicationBudget, in bytes: for the requests that wait, for the records and
// objects that the node uploads, and for those that it has downloaded. The records are mostly those of the requests.
func (n *Node) RemoteReplicationMemory() (requests, uploads, downloads int64) {
	budget := n.Budget(RemoteReplicationBudget)
	return budget / 4, budget / 2, budget / 4
}

func (v *validator) remoteReplication() {
	check := func(flag, address string) {
		if overlaps(v.n.RemoteReplicationURL, address) {
			v.bad("remote-replication-url", "shares its bucket, Azure account or directory with %s, so its lifecycle rule would "+
				"delete tiered records and backups: use a separate one", flag)
		}
	}
	check("--remote-url", v.n.Remote.URL)
	check("--restore-from", v.n.Remote.RestoreFrom)
}

// overlaps reports whether a lifecycle rule for one object storage URL may cover the other.
func overlaps(a, b string) bool {
	first := lifecycleScope(a)
	second := lifecycleScope(b)
	return first != "" && second != "" && (strings.HasPrefix(first, second) || strings.HasPrefix(second, first))
}

// lifecycleScope returns what a lifecycle rule without a filter covers: a bucket, a directory, or a whole Azure account,
// which also has one setting for versioning and soft deletion. A bucket counts by its name alone, because one server
// has many endpoints, and s3:// also reaches Google's buckets.
func lifecycleScope(address string) string {
	u, err := url.Parse(address)
	switch {
	case err != nil || address == "":
		return ""
	case u.Scheme == "file":
		dir, _ := filepath.Abs(u.Path + u.Opaque) // Without a working directory, opening the store fails too.
		return "directory " + strings.TrimRight(dir, "/") + "/"
	case u.Scheme == "azblob":
		return "account " + cmp.Or(u.Query().Get("account"), os.Getenv("AZURE_STORAGE_ACCOUNT")) + "/"
	}
	return "bucket " + u.Host + "/"
}
