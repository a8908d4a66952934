package node

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	kafkaproduce "github.com/chronik-go/chronik/internal/kafka/produce"
	"github.com/chronik-go/chronik/internal/raft/remote"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// This file connects remote replication to the node. Core.remote is nil without --remote-replication-url.

func (n *Node) readReplicationStore() (err error) {
	n.stores.Replication, err = openStore("--remote-replication-url", n.cfg.RemoteReplicationURL)
	return err
}

func (c *Core) openRemote() {
	if c.env.Stores.Replication == nil {
		return
	}

	_, uploads, downloads := c.cfg.RemoteReplicationMemory()
	limits := remote.DefaultLimits
	limits.ObjectBytes = min(limits.ObjectBytes, downloads/8) // Several leaders' objects must fit together.

	c.remote = remote.New(tuned(c.tune.Remote, remote.Config{
		Node: c.cfg.ID(), Clock: c.env.Clock, Logger: c.log, Store: c.env.Stores.Replication, Peers: c.env.Peers,
		Followers: c.remoteFollowers, Applies: c.replicatesRemotely, Live: c.view.Live,
		UploadMemory: uploads, DownloadMemory: downloads, Limits: limits,
	}))
}

// remoteForProducers returns nil without remote replication.
func (c *Core) remoteForProducers() kafkaproduce.Remote {
	if c.remote == nil {
		return nil
	}
	return c.remote
}

// remoteFollowers implements remote.Config.Followers. A follower that is behind would get its appends too late to use a
// download. New replicas are left out until their reassignment has ended.
func (c *Core) remoteFollowers(raftGroup uint64) (nodes []int32) {
	img := c.metadata.Image()
	ref, exists := img.Groups.Get(raftGroup)
	if !exists {
		return nil
	}

	for _, r := range ref.Partition.Replicas {
		if c.inOtherRack(img, r.Node) && c.view.Live(r.Node) && !c.isDegraded(r.Node) && !c.view.Lags(raftGroup, r.Node) {
			nodes = append(nodes, r.Node)
		}
	}
	return nodes
}

// replicatesRemotely implements remote.Config.Applies.
func (c *Core) replicatesRemotely(raftGroup uint64, node int32) bool {
	img := c.metadata.Image()
	ref, exists := img.Groups.Get(raftGroup)
	return exists && config.ReplicatesRemotely(ref.Topic.Configs) && c.inOtherRack(img, node)
}

// inOtherRack reports whether traffic to a node may cross zones. A node without a rack shares none.
func (c *Core) inOtherRack(img *metadata.Image, node int32) bool {
	other := img.Nodes[node]
	return node != c.cfg.ID() && other != nil && (other.Rack == "" || other.Rack != c.cfg.Rack)
}

// remoteNotes returns what the status says about this node's remote replication.
func (c *Core) remoteNotes() (notes []adminapi.Note) {
	note := func(text, advice string) {
		notes = append(notes, adminapi.Note{Severity: adminapi.SeverityNote, Text: text, Advice: advice})
	}

	if c.remote == nil {
		if topic := c.topicWithRemoteReplication(); topic != "" {
			note(fmt.Sprintf("remote replication has no bucket, although topics such as %q have enabled it", topic),
				"Start all nodes with --remote-replication-url. Until then, the records cross zones directly.")
		}
		return notes
	}

	const meanwhile = " Meanwhile the records cross zones directly, which costs only money."
	status := c.remote.Status()
	if status.Uploads != nil {
		note(fmt.Sprintf("uploads for remote replication fail: %v", status.Uploads),
			"Check the bucket of --remote-replication-url, and the way to it."+meanwhile)
	}
	for _, node := range slices.Sorted(maps.Keys(status.Followers)) {
		note(fmt.Sprintf("node %d does not download the records for remote replication: %s", node, ownWords(status.Followers[node])),
			"Check that both nodes have the same --remote-replication-url, and that node's memory and way to the bucket."+meanwhile)
	}
	if status.Deletions != nil {
		note(fmt.Sprintf("the objects for remote replication can't be deleted: %v", status.Deletions),
			"Allow the node to delete objects, and give the bucket a lifecycle rule that removes them after a day.")
	}
	if status.KeepsDeleted {
		note("the bucket for remote replication keeps deleted objects, so its size grows with every record",
			"Suspend the bucket's versioning, and turn off its soft deletion.")
	}

	for _, p := range c.broker.HeldBackProducers() {
		note(describeHeldBack(p), "Set linger.ms=100 and batch.size=1000000 in that producer, and in Java also max.request.size=8000000 "+
			"and buffer.memory=134217728. Let it send without waiting for each record. Otherwise unset "+config.RemoteReplication+".")
	}
	return notes
}

// ownWords returns the text of an error, without the node and the method if a peer has sent it.
func ownWords(err error) string {
	if answer, fromPeer := errors.AsType[*transport.RemoteError](err); fromPeer {
		return answer.Message
	}
	return err.Error()
}

// remoteFails reports whether records are replicated directly for lack of a bucket that works.
func (c *Core) remoteFails() bool {
	if c.remote == nil {
		return c.topicWithRemoteReplication() != ""
	}

	status := c.remote.Status()
	return status.Uploads != nil || len(status.Followers) > 0
}

func describeHeldBack(p kafkaproduce.HeldBack) string {
	return fmt.Sprintf("remote replication holds the producer %q of user %q at %s to %.0f kB/s, because its batches have only %.1f kB",
		p.ClientID, p.User, p.Host, float64(p.BytesPerSecond)/1e3, float64(p.BatchBytes)/1e3)
}

// topicWithRemoteReplication returns the first such topic by name, or "".
func (c *Core) topicWithRemoteReplication() (first string) {
	for name, topic := range c.metadata.Image().Topics.All() {
		if config.ReplicatesRemotely(topic.Configs) && (first == "" || name < first) {
			first = name
		}
	}
	return first
}

// registerRemote registers the metrics of remote replication. The counters are 0 on a node without it.
func (c *Core) registerRemote(reg prometheus.Registerer) {
	counters := new(remote.Counters)
	status := func() remote.Status { return remote.Status{} }
	if c.remote != nil {
		counters = &c.remote.Counters
		status = c.remote.Status
	}
	counter := func(name, help string, labels prometheus.Labels, value func() int64) {
		metrics{reg, "remote_replication", labels}.counter(name, help, func() float64 { return float64(value()) })
	}

	const bytesHelp = "Bytes that this node has replicated to followers in other racks, for topics with remote.replication.enable. " +
		"The path is bucket or direct."
	counter("bytes_total", bytesHelp, prometheus.Labels{"path": "bucket"}, counters.BucketBytes.Load)
	counter("bytes_total", bytesHelp, prometheus.Labels{"path": "direct"}, counters.DirectBytes.Load)

	const requestsHelp = "Requests to the bucket for remote replication. The operation is upload or download."
	counter("requests_total", requestsHelp, prometheus.Labels{"operation": "upload"}, counters.Uploads.Load)
	counter("requests_total", requestsHelp, prometheus.Labels{"operation": "download"}, counters.Downloads.Load)
	counter("failed_requests_total", "Those of them that have failed or taken too long.", nil, counters.Failures.Load)

	gauges := metrics{reg, "remote_replication", nil}
	gauges.gauge("failing", "1 while this node replicates directly because its uploads or a follower's downloads fail, "+
		"or because a topic has remote replication and the node has no bucket.", func() float64 { return truth(c.remoteFails()) })
	gauges.gauge("keeps_objects", "1 while the bucket for remote replication keeps deleted objects, or deletions fail.", func() float64 {
		return truth(status().KeepsDeleted || status().Deletions != nil)
	})
}
