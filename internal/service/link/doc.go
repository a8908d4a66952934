// Package link implements cluster links. It replicates topics from a source cluster into read-only mirror topics with
// the same offsets, and promotes mirrors to ordinary topics. See docs/internals/links.md.
//
// Each link has three goroutines on every node. They follow the metadata, and keep nothing in memory that their
// successors need.
//
//   - The follower assigns the partitions that the node leads to fetchers. A fetcher reads the source as a consumer
//     does, and appends the batches to the mirrors.
//   - The driver works on the controller's node. It copies topics, configs, ACLs and committed offsets, and waits for
//     the last records before a planned promotion.
//   - The finisher also works on the controller's node. It makes promoted topics writable.
//
// The decisions are functions that do not wait, and change only the values that they are given. The code around them
// collects their input and executes their results.
//
//   - What is copied: selectTopics, firstConfigs, configChange, groupConfigOps, mirrorDenials, narrowGrants, planACLs
//     and offsetPass.
//   - When consumer offsets are synced: offsetSnapshot.evaluate.
//   - Whether the source has diverged from a mirror: converter.convert, checkSameBatch and checkRange.
//   - When a mirror is promoted: drain.observe, drain.decide, beginPromotion and endPromotion.
//   - Whether a topic may become a mirror again: checkAdoptable and firstState.
//
// The files use these terms. "Here" is this cluster, and an image is a snapshot of its metadata. A planned promotion
// first waits until the mirror has all records of an idle source (draining). A forced promotion does not wait, and may
// leave a range of offsets unused (a skip). Adoption is failback: a topic becomes a mirror of its own promoted copy. A
// mirror's round (metadata.Mirror.Round) counts how often the topic has become a mirror. A position
// (partition.Position) is the state of a mirror partition with the bounds of its log.
//
// A pass is one run of a periodic task. An offset snapshot holds the group offsets that one pass has read at the
// source; installing it commits them here. A queue is a share group. An obstacle is the reason why a mirror or a
// promotion waits. The schema id floor is the number above which the registry assigns new ids. A recovery is the
// disaster recovery of package recovery.
package link
