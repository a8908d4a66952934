// Package state is the replicated state of a partition without its records, and the rules by which it changes. It does
// no I/O and starts no work: proposals and committed entries go in, and decisions come out.
//
// A Machine holds the state under one lock:
//
//   - The leader gives it proposals (Prepare). It decides their sequences, offsets and times against the applied state
//     and the overlay, which has the effects of the entries in flight.
//   - Every replica gives it the committed entries, once their batches are in the segments (Apply and its variants).
//     That reads neither a clock nor a configuration, so all replicas reach the same state.
//   - Checkpoints and snapshots hold the encoded State (Checkpoint, Snapshot, Decode, Restore).
//
// Fetches take no lock. They read the Offsets, which the Machine publishes after each entry.
//
// The comment of package partition defines the terms.
package state
