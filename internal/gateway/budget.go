package gateway

import (
	"math"
	"time"

	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/config"
)

const (
	// assumedMemory stands in for an unknown memory limit.
	assumedMemory = 2 << 30
	// connectionBytes is about the memory of a busy connection, including what it uses without a reservation.
	connectionBytes = 64 << 10
	// memoryTimeout bounds a wait for memory. It exceeds pieceTimeout, so that the wait outlasts a stalled client.
	memoryTimeout = pieceTimeout + 5*time.Second
)

// budget divides the gateway's memory into pools, so that one kind of request can't starve another. Uploads and pages
// are held for as long as a client takes to transfer them, so they are separate from the memory for working on them.
//
// A request may wait for its work pool while it holds transfer memory, but never the other way round.
type budget struct {
	uploads *pool // request bodies, until their processing begins
	writes  *pool // parsed records, their batches and their outcomes
	fetches *pool // fetched batches, while they are turned into JSON
	decodes *pool // the same for reads that may wait for the schema registry
	pages   *pool // responses with records or metadata
	jobs    *pool // fetched jobs, and the responses with them

	schemaBytes      int // bounds the cache of parsed schemas
	connectionMemory int // for all connections, in bytes
}

// newBudget returns the budget for a node's memory limit in bytes, which is 0 if it is unknown. Waits for memory end
// when stop is closed.
func newBudget(memoryLimit int64, stop <-chan struct{}) *budget {
	if memoryLimit <= 0 {
		memoryLimit = assumedMemory
	}

	size := func(b config.Budget) int { return int(min(b.Size(memoryLimit), math.MaxInt)) }
	newPool := func(b config.Budget, kind waits.Limit) *pool {
		return &pool{
			kind:      kind,
			limit:     size(b),
			largest:   min(size(config.HTTPLargestRequestBudget), math.MaxInt32),
			huge:      int(min(memoryLimit/32, math.MaxInt32)),
			stop:      stop,
			measuring: make(chan struct{}, max(memoryLimit>>29, 1)),
			clients:   map[string]int{},
		}
	}
	return &budget{
		uploads:          newPool(config.HTTPUploadBudget, waits.HTTPUploads),
		writes:           newPool(config.HTTPWriteBudget, waits.HTTPWrites),
		fetches:          newPool(config.HTTPFetchBudget, waits.HTTPReads),
		decodes:          newPool(config.HTTPDecodeBudget, waits.HTTPReads),
		pages:            newPool(config.HTTPPageBudget, waits.HTTPResponses),
		jobs:             newPool(config.HTTPJobBudget, waits.HTTPJobs),
		schemaBytes:      size(config.HTTPSchemaBudget),
		connectionMemory: size(config.HTTPConnectionBudget),
	}
}

// maxConnections returns how many connections fit into their memory, up to most.
func (b *budget) maxConnections(most int, largeHeaders bool) int {
	each := connectionBytes
	if largeHeaders {
		each += config.LargeHeaderMemory
	}
	return min(b.connectionMemory/each, most)
}

// poolsFor returns the pools of a request.
func (b *budget) poolsFor(r *route, decodes bool) (transfer, work *pool) {
	switch {
	case r.name == "take":
		return b.uploads, b.jobs
	case r.method == "POST":
		return b.uploads, b.writes
	case r.name != "read":
		return b.uploads, b.pages
	case decodes:
		return b.pages, b.decodes
	}
	return b.pages, b.fetches
}

// inUse returns the reserved bytes of all pools.
func (b *budget) inUse() (bytes int64) {
	for _, p := range []*pool{b.uploads, b.writes, b.fetches, b.decodes, b.pages, b.jobs} {
		bytes += int64(p.inUse())
	}
	return bytes
}
