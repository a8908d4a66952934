package gateway

import (
	"errors"
	"io"
	"io/fs"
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
// in memory. Otherwise the caller must close the region, which lacks the end of the body if the spool ran out of room.
func (x *exchange) spoolUpload(from io.Reader, size int) (*spool.Region, error) {
	memory := &x.transferMemory
	fitsIntoMemory := memory.tryCover(memory.used+size) && !memory.crowds()
	if fitsIntoMemory {
		return nil, nil
	}
	memory.set(memory.used)

	region, err := x.g.cfg.Spool.ReserveArriving(size, 0)
	if err != nil {
		return nil, nil
	}

	err = region.Receive(from, size, make([]byte, freeBytes))
	if err == nil {
		return region, nil
	}

	region.Close()
	if errors.As(err, new(*fs.PathError)) || errors.Is(err, spool.ErrCorrupt) {
		return nil, Refuse(http.StatusServiceUnavailable, "the body can't be buffered: %v: try again", err)
	}
	return nil, bodyError(err)
}
