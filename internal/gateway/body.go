package gateway

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"

	"github.com/chronik-go/chronik/internal/config/charset"
)

const (
	// maxBody bounds a body in bytes, both before and after gzip.
	maxBody = 16 << 20
	// bodyTimeout is how long a client may take to send a body.
	bodyTimeout = time.Minute
	// readerBytes is about the memory of a decompressor or a charset decoder.
	readerBytes = 128 << 10
	// nameTheCharset is the advice for a text that is not UTF-8.
	nameTheCharset = "name its encoding in the Content-Type, such as charset=iso-8859-1"
)

var errLargeBody = Refuse(http.StatusRequestEntityTooLarge,
	"the body exceeds %d MiB, before or after decompression and conversion to UTF-8: send several requests", maxBody>>20)

// body reads the whole body. The result is never nil, and is charged to the request's work memory.
func (x *exchange) body() ([]byte, error) {
	defer x.transferMemory.set(0)
	body, err := x.upload()
	if err == errBudgetExhausted { // The wait has used up the time for discardBody.
		_ = http.NewResponseController(x.w).SetReadDeadline(time.Now().Add(bodyTimeout))
	}
	if err != nil {
		return nil, err
	}
	x.transferMemory.set(cap(body))
	return body, x.workMemory.add(x.ctx, cap(body))
}

func (x *exchange) upload() ([]byte, error) {
	if x.r.ContentLength == 0 {
		return []byte{}, nil
	}
	if x.r.ContentLength > maxBody {
		return nil, errLargeBody
	}
	x.transferMemory.timeout = bodyTimeout + retryTimeout // The wait must outlast a stalled upload.
	from := http.MaxBytesReader(nil, &timedBody{x.r.Body, http.NewResponseController(x.w), bodyTimeout}, maxBody)
	switch encoding := strings.ToLower(x.r.Header.Get("Content-Encoding")); encoding {
	case "", "identity":
	case "gzip", "x-gzip":
		if err := x.transferMemory.add(x.ctx, readerBytes); err != nil {
			return nil, err
		}
		inflated, err := gzip.NewReader(from)
		if err != nil {
			return nil, bodyError(err)
		}
		return x.readGrowing(inflated, &x.transferMemory)
	default:
		return nil, Refuse(http.StatusUnsupportedMediaType, "the Content-Encoding %.40q is unknown: use gzip or none", encoding)
	}
	if x.r.ContentLength < 0 {
		return x.readGrowing(from, &x.transferMemory)
	}
	return x.readSized(from, int(x.r.ContentLength))
}

// readSized reads a body of a known size, and adds it to the request's transfer memory.
func (x *exchange) readSized(from io.Reader, size int) ([]byte, error) {
	region, err := x.spoolUpload(from, size)
	if err != nil {
		return nil, err
	}
	if region != nil {
		defer region.Close()
		from = io.MultiReader(region, from)
	}

	if err := x.transferMemory.add(x.ctx, size); err != nil {
		return nil, err
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(from, body); err != nil {
		return nil, bodyError(err)
	}
	return body, nil
}

// timedBody limits the time that is spent in Read, so that waits for memory do not count against the client.
type timedBody struct {
	io.ReadCloser
	conn *http.ResponseController
	left time.Duration
}

// Read implements io.Reader. It must not be called after the end of the body, which http.MaxBytesReader ensures,
// because a deadline would then cancel the request.
func (b *timedBody) Read(p []byte) (int, error) {
	deadline := time.Now().Add(b.left)
	_ = b.conn.SetReadDeadline(deadline)
	n, err := b.ReadCloser.Read(p)
	b.left = time.Until(deadline)
	return n, err
}

// readGrowing reads a body of unknown size, and adds its capacity to a reservation.
func (x *exchange) readGrowing(from io.Reader, memory *reservation) ([]byte, error) {
	var body []byte
	for {
		if len(body) == cap(body) {
			size := min(max(2*len(body), 4<<10+1), maxBody+1) // The odd start saves a last copy for one more byte.
			if err := memory.add(x.ctx, size); err != nil {
				return nil, err
			}
			memory.reuse(cap(body))
			body = append(make([]byte, 0, size), body...)
		}
		n, err := from.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		switch {
		case len(body) > maxBody:
			return nil, errLargeBody
		case err == io.EOF:
			return body, nil
		case err != nil:
			return nil, bodyError(err)
		}
	}
}

func bodyError(err error) error {
	if wrong, ok := errors.AsType[charset.Error](err); ok {
		return malformed("line %d of the body is not %s: correct the charset in the Content-Type", wrong.Line, wrong.Encoding)
	}
	if _, large := errors.AsType[*http.MaxBytesError](err); large {
		return errLargeBody
	}
	return malformed("the body is incomplete or corrupt: %v", err)
}

// discardBody reads the rest of a refused body, until the connection's deadline at most. Many clients read no
// response before they have sent the whole body.
func (x *exchange) discardBody() {
	if x.r.Header.Get("Expect") == "" {
		_, _ = io.CopyN(io.Discard, x.r.Body, 4*maxBody)
	}
}
