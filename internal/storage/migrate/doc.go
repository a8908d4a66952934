// Package migrate converts the partition directories of releases 0.1.0 to 0.3.0 before their logs open. No other
// package knows their side files: the indexes and state files beside the .log files. The .log files stay as they are.
//
//  1. If the checkpoint has no manifest, Generation finds its directory, and Read makes a manifest from the names and
//     the side files. Its rows are closed and unindexed.
//  2. Job.Run finishes the replacements of segments that a crash has interrupted, and stores that manifest.
//  3. It deletes the side files.
//  4. It surveys each unindexed segment, writes the segment index, and stores the manifest again.
//
// A start after a crash repeats step 1 if there is no manifest, and continues with step 2 if the manifest has unindexed
// rows (Resume). Releases 0.4.0 to 0.8.0 have stored such manifests too, because they indexed in the background.
// An empty log has no rows, so a crash in step 3 leaves some of its side files behind. Nothing reads them again.
//
// A corrupt segment stays unindexed in the stored manifest (manifest.Salvage). So each start surveys it again, until it
// has been repaired, restored or deleted.
//
// Terms:
//   - A generation is one numbered directory of a replica's log. A full copy from another replica starts a new one.
//   - A row is a segment's entry in the manifest. It is unindexed while the segment has no segment index.
//   - A survey is the full scan of a file that builds its first segment index.
//   - The recovery point is the side file that describes the flushed part of the active segment.
//   - A summary is an older release's record of a segment's offsets, size and checksum.
//   - A replacement is a file that compaction or repair wrote to supersede a range of segments.
package migrate
