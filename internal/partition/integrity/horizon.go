package integrity

// A repair usually combines the records of several replicas: the local intact blocks, and chunks from any member. That
// is safe, because a tombstone is removed only once every replica has removed the records that it deletes (Cleaned).
//
// Release 0.2.0 did not wait for that, so combining its logs can bring a deleted record back:
//
//  1. A key has a record at offset 5, and a tombstone at offset 90.
//  2. Replica A removes both. Its horizon is now above 90.
//  3. Replica B has not compacted yet, and still has both.
//  4. A repair takes offset 5 from B, and offset 90 from A. The result has the record, but not its tombstone.
//
// Therefore all records below a horizon must come from one replica. The two functions in this file enforce that for the
// two kinds of repair.

// chunkSource is the replica that has sent a chunk, and its horizon at that time.
type chunkSource struct {
	replica uint64
	horizon int64
}

// mayMixWithLocal reports whether the repair of one segment may use a chunk that begins at the offset from. The rest of
// the log stays, so the chunk must not begin below this replica's horizon or the source's. Otherwise the repair must
// fetch the whole log.
func mayMixWithLocal(from, localHorizon int64, source chunkSource) bool {
	return from >= max(localHorizon, source.horizon)
}

// mayContinueCopy reports whether the repair of the whole log may use a chunk that begins at the offset from, after it
// got its first chunk from first. Otherwise the repair must begin again. The local horizon does not matter, because no
// local record is kept.
func mayContinueCopy(from int64, first, source chunkSource) bool {
	aboveHorizons := from >= max(first.horizon, source.horizon)
	if aboveHorizons {
		return true
	}

	// A higher horizon means that the source has lost further tombstones since the first chunk.
	return source.replica == first.replica && source.horizon <= first.horizon
}
