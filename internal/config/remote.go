package config

import "fmt"

// Configs of tiered storage and backups. The last three are not Kafka's.
const (
	RemoteEnable       = "remote.storage.enable"
	RemoteSystem       = "remote.log.storage.system.enable"
	RemoteCopyRate     = "remote.log.manager.copy.max.bytes.per.second"
	RemoteFetchRate    = "remote.log.manager.fetch.max.bytes.per.second"
	RemoteFetchWait    = "remote.fetch.max.wait.ms"
	RemoteTaskInterval = "remote.log.manager.task.interval.ms"
	UploadInterval     = "remote.upload.interval.ms"
	BackupInterval     = "backup.interval.ms"
	BackupKeep         = "backup.keep"
)

// restoreNewest is the value of a bare --restore.
const restoreNewest = "newest"

// Remote holds the settings of the bucket.
type Remote struct {
	// URL names the cluster's bucket (package objstore). If empty, there is none.
	URL string
	// Restore names the backup with which a new cluster begins. It may be empty.
	Restore string
	// RestoreFrom is the URL of another cluster's bucket, which has that backup and is only read.
	RestoreFrom string
	// TakeOver lets the cluster claim URL although it is not the first to use a bucket.
	TakeOver bool
}

func remoteSettings() []setting {
	return []setting{
		text("remote-url", "url", "the bucket for tiered storage and backups, the same on all nodes: s3://bucket/prefix, gs://bucket/prefix, azblob://container/prefix or file:///directory", func(n *Node) *string { return &n.Remote.URL }),
		text("restore", "backup", "begin a new cluster with a backup, as in --restore=NAME, or without a name with the newest state in the bucket; a restored cluster ignores it", func(n *Node) *string { return &n.Remote.Restore }),
		text("restore-from", "url", "with --restore: the bucket of the original cluster, which is only read", func(n *Node) *string { return &n.Remote.RestoreFrom }),
		boolean("take-over", "with --restore: take --remote-url over from the original cluster, which must be gone; without it: accept an empty bucket in place of a lost one", func(n *Node) *bool { return &n.Remote.TakeOver }),
	}
}

func (v *validator) remote() {
	switch r := v.n.Remote; {
	case r.URL == "" && r != Remote{}:
		v.bad("remote-url", "missing: a restored cluster needs a bucket")
	case r.Restore == "" && r.RestoreFrom != "":
		v.bad("restore-from", "needs --restore=NAME, or --restore for the newest state")
	case r.Restore != "" && r.TakeOver == (r.RestoreFrom != ""):
		v.bad("restore", "needs either --take-over, if the original cluster is gone, or --restore-from with its bucket and a new --remote-url")
	case r.URL != "" && r.URL == r.RestoreFrom:
		v.bad("restore-from", "is the same as --remote-url: give the new cluster another prefix")
	}
}

// remoteMemory returns the value of Limits.RemoteMemory in force.
func remoteMemory(n *Node) int64 {
	if n.Remote.URL == "" {
		return 0
	}
	return n.Limits.RemoteMemory
}

func remoteDefs() []*Def {
	return []*Def{
		{Name: RemoteSystem, Type: Boolean, Default: "false", ReadOnly: true,
			Doc: "Whether the node has a bucket. Only --remote-url decides that."},
		{Name: RemoteCopyRate, Type: Long, Default: longMax, Min: 1, Max: maxLong,
			Doc: "The most bytes a second that this node writes to the bucket."},
		{Name: RemoteFetchRate, Type: Long, Default: longMax, Min: 1, Max: maxLong,
			Doc: "The most bytes a second that this node reads from the bucket."},
		{Name: RemoteFetchWait, Type: Int, Default: "500", Min: 1, Max: maxInt,
			Doc: "The least time that a fetch waits for a download from the bucket if it has no other records to return, in milliseconds. The download goes on after the fetch has ended."},
		{Name: RemoteTaskInterval, Type: Long, Default: "30000", Min: 1, Max: maxLong, ReadOnly: true,
			Doc: "How often a node checks the bucket, and the controller saves changed metadata there, in milliseconds. Less than a second counts as a second."},
		{Name: UploadInterval, Type: Long, Default: "3600000", Min: 1000, Max: maxLong,
			Doc: "How long the records of a tiered topic wait for their upload if they fill no object, in milliseconds. If all nodes are lost, the bucket may lack the records of this last period."},
		{Name: BackupInterval, Type: Long, Default: "0", Min: 0, Max: maxLong, ForAll: true,
			Doc: "How often the cluster makes a backup by itself, in milliseconds. 0 turns this off."},
		{Name: BackupKeep, Type: Int, Default: "7", Min: 1, Max: 1000, ForAll: true,
			Doc: "How many of the backups that the cluster makes by itself (backup.interval.ms) are kept. Those that users have made stay until they are deleted."},
	}
}

// CheckTiering checks a change of a topic's valid configs from have to want. The error is an
// *Error.
func CheckTiering(have, want map[string]string, l Layers) error {
	old, v := l.Topic(have), l.Topic(want)
	refuse := func(name, reason string) error {
		return &Error{Name: name, Value: v.String(name), kind: ErrInvalidValue, Reason: reason}
	}
	switch was, is := old.Bool(RemoteEnable), v.Bool(RemoteEnable); {
	case was && !is && !v.Bool("remote.log.delete.on.disable"):
		return refuse(RemoteEnable, "It is invalid to disable remote storage without deleting remote data. "+
			"remote.log.copy.disable=true keeps the records and ends the uploads; remote.storage.enable=false with remote.log.delete.on.disable=true deletes them")
	case !is:
		return nil
	case !was && l.BrokerValue(RemoteSystem) != "true":
		return refuse(RemoteEnable, "Tiered storage needs a bucket: start all nodes with --remote-url")
	case was && v.Has("cleanup.policy", "compact") && !old.Has("cleanup.policy", "compact"):
		return refuse("cleanup.policy", "A tiered topic can't become compacted, because the nodes may lack its old records")
	}
	for _, name := range []string{"retention.ms", "retention.bytes"} {
		if local, all := v.Int("local."+name), v.Int(name); all >= 0 && (local == -1 || local > all) {
			return refuse("local."+name, fmt.Sprintf("local.%s (%d) must not keep more than %s (%d)", name, local, name, all))
		}
	}
	return nil
}
