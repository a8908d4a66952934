package gateway

import (
	"io"
	"net/http"

	"github.com/chronik-go/chronik/internal/base/spool"
)

// A body holds memory for as long as its client takes to transfer it. So once a pool is half full, further bodies are
// transferred through the node's spool, with a buffer of freeBytes. They use memory only if the spool has no room.

// spoolResponse returns a copy of a response in the spool, or nil if it is sent from memory.
func (x *exchange) spoolResponse(b []byte) *spool.Region {
	if len(b) <= freeBytes || !x.transferMemory.crowds() && !x.workMemory.crowds() {
		return nil
	}

	region, _ := x.g.cfg.Spool.Store(b) // After an error the region is nil.
	return region
}

// sendSpooled releases the request's memory, writes a region, and closes it.
func (x *exchange) sendSpooled(region *spool.Region) error {
	defer region.Close()
	x.releaseMemory()

	buffer := make([]byte, freeBytes)
	for sent := 0; region.Len() > 0; sent += len(buffer) {
		if sent%pieceBytes == 0 {
			x.renewWriteDeadline()
		}

		n, err := region.Read(buffer)
		if err != nil {
			return err
		}
		if _, err := x.w.Write(buffer[:n]); err != nil {
			return err
		}
	}
	return nil
}

// spoolUpload receives a body of size bytes in the spool. It returns nil and no error if the caller is to receive the body
// in memory. Otherwise the caller must close the region.
func (x *exchange) spoolUpload(from io.Reader, size int) (*spool.Region, error) {
	memory := &x.transferMemory
	fitsIntoMemory := memory.tryCover(memory.used+size) && !memory.crowds()
	if fitsIntoMemory {
		return nil, nil
	}
	memory.set(memory.used)

	region, err := x.g.cfg.Spool.Reserve(size)
	if err != nil {
		return nil, nil
	}

	buffer := make([]byte, freeBytes)
	for region.Len() < size {
		piece := buffer[:min(len(buffer), size-region.Len())]
		if _, err := io.ReadFull(from, piece); err != nil {
			region.Close()
			return nil, bodyError(err)
		}
		if _, err := region.Write(piece); err != nil {
			region.Close()
			return nil, Refuse(http.StatusServiceUnavailable, "the body can't be buffered: %v: try again", err)
		}
	}
	return region, nil
}
