package metadata

// RecoveryGap is by how much a recovery raises terms, indexes and ids above the highest ones that
// the survivors know. The lost nodes may have used some of the numbers in between.
const RecoveryGap = 1_000_000

// Stage says how far the recovery of a partition has come. Within one recovery it never goes back.
type Stage int32

const (
	// Choosing means that the replicas exchange no messages, so that their logs can be compared.
	Choosing Stage = iota + 1
	// Settling means that the replica with the best log is the only one. It takes no records until
	// its transactions have ended, and no group's offset is beyond its end.
	Settling
	// Recovered means that the partition works again.
	Recovered
	// Restoring takes the place of the first two stages in a restored cluster. The partition has
	// all its replicas. It takes no records until it has those of its origin, and no group's offset
	// is beyond them.
	Restoring
)

// Recovery is the last time that a partition has continued without its majority (package recovery).
type Recovery struct {
	// Number counts the partition's recoveries. It is 0 if there was none.
	Number uint64
	Stage  Stage
	// Term is above all terms before the recovery, and below all later ones. While Choosing it is
	// that of the recovery before.
	Term uint64
	// End is the offset at which the surviving log ended, once the partition has Recovered.
	End int64
	// Torn counts the open transactions that were aborted for lack of a decision.
	Torn int32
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

// RaiseSchemaFloor raises Image.SchemaFloor.
func (b *Builder) RaiseSchemaFloor(id int32) { b.schemaFloor, b.changed = max(b.schemaFloor, id), true }
