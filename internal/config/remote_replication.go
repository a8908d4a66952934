package config

import (
	"net/url"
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
	if overlaps(v.n.RemoteReplicationURL, v.n.Remote.URL) {
		v.bad("remote-replication-url", "shares its bucket or directory with --remote-url, so its lifecycle rule would delete "+
			"tiered records and backups: use a separate bucket")
	}
}

// overlaps reports whether two object storage URLs name the same bucket, or one directory within the other. Different
// prefixes do not separate them, because a lifecycle rule without a filter covers its whole bucket.
func overlaps(a, b string) bool {
	location := func(address string) string {
		u, err := url.Parse(address)
		switch {
		case err != nil || address == "":
			return ""
		case u.Scheme == "file":
			return "file " + u.Host + strings.TrimRight(u.Path+u.Opaque, "/") + "/"
		}

		q := u.Query()
		return u.Scheme + " " + strings.TrimRight(q.Get("endpoint"), "/") + " " + q.Get("account") + " " + u.Host + "/"
	}

	first := location(a)
	second := location(b)
	return first != "" && second != "" && (strings.HasPrefix(first, second) || strings.HasPrefix(second, first))
}
