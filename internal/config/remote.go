package config

import (
	"fmt"
	"strings"
)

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

// RestoreAlways is the value of --restore-again that overrides every earlier takeover.
const RestoreAlways = "always"

// Remote holds the object storage settings.
type Remote struct {
	// URL names the cluster's bucket (package objstore). If empty, there is none.
	URL string
	// Restore names the backup with which a new cluster begins. It may be empty.
	Restore string
	// RestoreFrom is the URL of another cluster's bucket, which has that backup and is only read.
	RestoreFrom string
	// TakeOver lets the cluster take ownership of URL: from the original cluster in a restore, or otherwise as an empty
	// bucket that replaces a lost one.
	TakeOver bool
	// RestoreAgain allows a takeover from a backup that has been restored before, although the bucket has newer state.
	// It is the owner epoch of that earlier takeover, RestoreAlways, or empty.
	RestoreAgain string
	// RestoreOldAccess restores the backup's own users and ACLs, instead of the latest ones in the bucket.
	RestoreOldAccess bool
}

func remoteSettings() []setting {
	return []setting{
		text("remote-url", "url", "the object storage URL for tiered storage and backups, the same on all nodes: "+
			"s3://bucket/prefix, gs://bucket/prefix, azblob://container/prefix or file:///directory",
			func(n *Node) *string { return &n.Remote.URL }),
		text("remote-replication-url", "url", "a separate bucket, the same on all nodes, through which topics with "+RemoteReplication+
			" replicate between racks; written like --remote-url",
			func(n *Node) *string { return &n.RemoteReplicationURL }),
		text("restore", "backup", "bootstrap a new cluster from a backup (--restore=NAME) or, without a name, from "+
			"the latest state in object storage; ignored once the cluster is restored",
			func(n *Node) *string { return &n.Remote.Restore }),
		text("restore-from", "url",
			"with --restore: the original cluster's object storage URL, which is accessed read-only",
			func(n *Node) *string { return &n.Remote.RestoreFrom }),
		boolean("take-over", "with --restore: take ownership of --remote-url from the original cluster, which must be "+
			"gone; without --restore: accept an empty bucket to replace a lost one",
			func(n *Node) *bool { return &n.Remote.TakeOver }),
		text("restore-again", "takeover", "with --restore=NAME and --take-over: return to a backup that was restored before, "+
			"although the bucket has newer state; the number from the node's error, which works once, or "+RestoreAlways,
			func(n *Node) *string { return &n.Remote.RestoreAgain }),
		boolean("restore-old-access", "with --restore: take users and ACLs from the backup, even those revoked since",
			func(n *Node) *bool { return &n.Remote.RestoreOldAccess }),
	}
}

func (v *validator) remote() {
	switch r := v.n.Remote; {
	case r.URL == "" && r != Remote{}:
		v.bad("remote-url", "missing: a restored cluster needs a bucket")
	case r.Restore == "" && r.RestoreFrom != "":
		v.bad("restore-from", "needs --restore=NAME, or --restore for the newest state")
	case r.Restore != "" && r.TakeOver == (r.RestoreFrom != ""):
		v.bad("restore", "needs either --take-over, if the original cluster is gone, or --restore-from with its "+
			"bucket and a new --remote-url")
	case r.URL != "" && r.URL == r.RestoreFrom:
		v.bad("restore-from", "is the same as --remote-url: give the new cluster another prefix")
	case r.RestoreOldAccess && r.Restore == "":
		v.bad("restore-old-access", "needs --restore=NAME")
	case r.RestoreAgain != "" && !r.TakesOverFromBackup():
		v.bad("restore-again", "needs --restore=NAME and --take-over")
	case r.RestoreAgain != RestoreAlways && strings.Trim(r.RestoreAgain, "0123456789") != "":
		v.bad("restore-again", "must be the number from the node's error, or "+RestoreAlways)
	}
}

// TakesOverFromBackup reports whether the settings restore a named backup in the bucket that holds it.
func (r Remote) TakesOverFromBackup() bool {
	return r.TakeOver && r.Restore != "" && r.Restore != restoreNewest
}

func remoteDefs() []*Def {
	return []*Def{
		{Name: RemoteSystem, Type: Boolean, Default: "false", ReadOnly: true,
			Doc: "Whether object storage is configured on the node. This is determined by --remote-url alone."},
		{Name: RemoteCopyRate, Type: Long, Default: longMax, Min: 1, Max: maxLong,
			Doc: "This node's maximum upload rate to object storage, in bytes per second."},
		{Name: RemoteFetchRate, Type: Long, Default: longMax, Min: 1, Max: maxLong,
			Doc: "This node's maximum download rate from object storage, in bytes per second."},
		{Name: RemoteFetchWait, Type: Int, Default: "500", Min: 1, Max: maxInt,
			Doc: "The minimum time that a fetch waits for object storage if it has no other records to return, in " +
				"milliseconds. The download continues after the fetch returns."},
		{Name: RemoteTaskInterval, Type: Long, Default: "30000", Min: 1, Max: maxLong, ReadOnly: true,
			Doc: "How often each node checks object storage and the controller uploads changed metadata, in " +
				"milliseconds. Values below one second are rounded up to it."},
		{Name: UploadInterval, Type: Long, Default: "3600000", Min: 1000, Max: maxLong,
			ChronikOnly: true,
			Doc: "How long a tiered topic's records wait to be uploaded if they do not fill an object, in " +
				"milliseconds. If all nodes are lost, records from the last interval may be missing from object storage."},
		{Name: BackupInterval, Type: Long, Default: "0", Min: 0, Max: maxLong, ForAll: true,
			ChronikOnly: true, LosesData: true,
			Doc: "The interval between automatic backups, in milliseconds. 0 disables them."},
		{Name: BackupKeep, Type: Int, Default: "7", Min: 1, Max: 1000, ForAll: true,
			ChronikOnly: true, LosesData: true,
			Doc: "The number of automatic backups (backup.interval.ms) to retain. Manual backups are kept until you delete them."},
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
			"remote.log.copy.disable=true keeps the records and ends the uploads; remote.storage.enable=false with "+
			"remote.log.delete.on.disable=true deletes them")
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
