package transport

import (
	"google.golang.org/grpc/mem"
)

// forwardItem is a request or response of the forward stream. In a frame's header it is encoded as:
//
//	requests:  id | method | body length
//	responses: id | status | code | body length        (status 0: the body is the answer; 1: it is an error's text)
//
// Ids count up from 1 on each stream.
type forwardItem struct {
	id     uint64
	method uint16
	failed bool   // responses only
	code   uint32 // responses only
	body   []byte
}

const (
	forwardOverhead   = 64   // memory that a request takes besides its bytes
	forwardFrameCount = 1024 // largest number of requests in a frame
)

func encodeForwards(w *frameWriter, kind byte, items []forwardItem) mem.BufferSlice {
	w.begin(kind)
	for i := range items {
		it := &items[i]
		w.uvarint(it.id)
		if kind == frameForwards {
			w.uvarint(uint64(it.method))
		} else {
			failed := byte(0)
			if it.failed {
				failed = 1
			}
			w.byte(failed)
			w.uvarint(uint64(it.code))
		}
		w.uvarint(uint64(len(it.body)))
		w.data(it.body)
	}
	return w.finish()
}

// forwardDecoder decodes the frames of a forward stream.
type forwardDecoder struct {
	r     frameReader
	items []forwardItem
}

// decode returns the items of a frame. The slice is valid until the next call. The bodies are new
// memory.
func (d *forwardDecoder) decode(data mem.BufferSlice, kind byte) ([]forwardItem, error) {
	d.release()
	if err := d.r.begin(data); err != nil {
		return nil, err
	}
	if d.r.kind != kind {
		return nil, frameErrorf("kind %d, want %d", d.r.kind, kind)
	}
	for len(d.r.hdr) > 0 {
		it, err := d.item(kind)
		if err != nil {
			return nil, err
		}
		d.items = append(d.items, it)
	}
	if err := d.r.end(); err != nil {
		return nil, err
	}
	return d.items, nil
}

// release drops the references to the last frame's bodies, so that their memory can be freed.
func (d *forwardDecoder) release() {
	clear(d.items)
	d.items = d.items[:0]
}

func (d *forwardDecoder) item(kind byte) (it forwardItem, err error) {
	r := &d.r
	if it.id, err = r.uvarint(); err != nil {
		return it, err
	}
	if kind == frameForwards {
		method, err := r.uvarint()
		if err != nil {
			return it, err
		}
		if method > 1<<16-1 {
			return it, frameErrorf("method %d", method)
		}
		it.method = uint16(method)
	} else {
		failed, err := r.byte()
		if err != nil {
			return it, err
		}
		code, err := r.uvarint()
		if err != nil {
			return it, err
		}
		if failed > 1 || code > 1<<32-1 {
			return it, frameErrorf("status %d, code %d", failed, code)
		}
		it.failed, it.code = failed == 1, uint32(code)
	}
	n, err := r.length(0)
	if err != nil {
		return it, err
	}
	it.body = r.take(n)
	return it, nil
}
