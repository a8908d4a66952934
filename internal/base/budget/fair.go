// Package budget accounts for state that clients leave on a node, so that one application can't lock out the others.
//
// Groups and transactional ids do not say which application has created them. Reports guess that from their names
// (Pattern), but no decision may depend on such a guess.
package budget

import (
	"hash/crc32"
	"sync/atomic"
)

// accounts is the number of counters of a Fair. Holders whose names collide share one.
const accounts = 4096

// Account identifies a holder within a Fair.
type Account uint16

// AccountOf returns the account of a holder that is known exactly, such as a topic.
func AccountOf(holder string) Account { return Account(crc32.ChecksumIEEE([]byte(holder)) % accounts) }

// Fair is a memory budget that rejects its largest holders first. Below Limit, everyone may grow. Beyond it, a holder
// may grow only while it is smaller than the unused part of Reserve. So a holder always leaves room for smaller ones.
//
// Its methods are safe for concurrent use. Concurrent callers may each exceed the budget by one admission.
type Fair struct {
	Limit, Reserve int64 // in bytes

	used atomic.Int64
	held [accounts]atomic.Int64
}

// Admits reports whether a holder may take more bytes.
func (f *Fair) Admits(holder Account, more int64) bool {
	excess := f.used.Load() + more - f.Limit
	return more <= 0 || excess <= 0 || f.held[holder].Load()+more <= f.Reserve-excess
}

// Add charges bytes to a holder, or releases them if negative. It ignores the limit, so that stored state always loads.
func (f *Fair) Add(holder Account, bytes int64) {
	f.used.Add(bytes)
	f.held[holder].Add(bytes)
}

// Used returns the bytes of all holders.
func (f *Fair) Used() int64 { return f.used.Load() }
