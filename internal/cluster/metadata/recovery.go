package metadata

// RecoveryGap is by how much a recovery raises terms, indexes and ids above the highest ones that
// the survivors know. The lost nodes may have used some of the numbers in between.
const RecoveryGap = 1_000_000

// Stage says how far the recovery of a partition has come. Within one recovery it never goes back.
type Stage int32

const (
	// Choosing means that the replicas exchange no messages, so that their logs can be compared
	// with each other and with the bucket. None of them begins to serve.
	Choosing Stage = iota + 1
	// Settling means that the replica with the best log is now the partition's only replica. It accepts no writes
	// until its open transactions have ended and no consumer group has a committed offset beyond the log end.
	Settling
	// Recovered means that the partition works again.
	Recovered
	// Restoring replaces Choosing and Settling in a cluster that is restored from a backup. The partition has all its
	// replicas. It accepts no writes until it has the backup's records (see Origin) and no consumer group has a
	// committed offset beyond them.
	Restoring
)

// Recovery describes a partition's last recovery from a lost majority (package recovery).
type Recovery struct {
	// Number counts the partition's recoveries. It is 0 if there was none.
	Number uint64
	Stage  Stage
	// Term is a Raft term above all terms from before the recovery, and below all later terms. In the stage Choosing
	// it still has the value from the previous recovery or, if Import is set, the highest known term.
	Term uint64
	// End is the offset at which the surviving log ended, once the partition has Recovered.
	End int64
	// At is when the partition reached the stage Recovered, in Unix milliseconds. It is 0 if release 0.4.0 did it.
	At int64
	// Torn counts the open transactions that the recovery aborted because it found no decision to commit or abort
	// them.
	Torn int32

	// Import is set while Choosing, once the bucket has been found to have more records than any surviving replica.
	Import *Import
	// WithoutBucket is set while Choosing if an operator has given up the records in the bucket.
	WithoutBucket bool
}

// Import describes a recovery from object storage. The partition gets a single new replica, which starts with the
// records of a segment list.
type Import struct {
	// List is the segment list's name in the partition's folder of the bucket.
	List string
	// Tiered says that the listed records stay in the bucket.
	Tiered bool
	// Survivors are the replicas before the import. They are closed and keep their files, and they
	// become the partition's replicas again if the import is given up.
	Survivors []Replica
}

// SetAside returns the survivors that keep their files during an import.
func (r Recovery) SetAside() []Replica {
	if r.Import == nil {
		return nil
	}
	return r.Import.Survivors
}

// Pending reports whether the recovery has begun and not ended.
func (r Recovery) Pending() bool { return r.Stage == Choosing || r.Stage == Settling }

// Unsettled reports whether the recovery is pending, or the partition is Restoring.
func (r Recovery) Unsettled() bool { return r.Pending() || r.Stage == Restoring }

// Recovering reports whether a partition exists and its recovery is unsettled.
func (img *Image) Recovering(topic string, index int32) bool {
	if img.PendingRecoveries == 0 {
		return false
	}
	t := img.Topics.At(topic)
	return t != nil && index >= 0 && int(index) < len(t.Partitions) && t.Partitions[index].Recovery.Unsettled()
}

// Choosing reports whether a Raft group's partition exists, and its recovery is in the stage Choosing.
func (img *Image) Choosing(raftGroup uint64) bool {
	p := img.Groups.At(raftGroup).Partition
	return p != nil && p.Recovery.Stage == Choosing
}

// RaiseSchemaFloor raises Image.SchemaFloor.
func (b *Builder) RaiseSchemaFloor(id int32) { b.schemaFloor, b.changed = max(b.schemaFloor, id), true }

// RecoveredFrom returns all incarnations that the cluster's recoveries have replaced.
func (img *Image) RecoveredFrom() []uint64 {
	if img.Incarnation == 0 {
		return nil
	}
	return append([]uint64{0}, img.Ancestors...)
}
