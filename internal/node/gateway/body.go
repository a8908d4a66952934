package gateway

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"
)

const (
	// maxBody bounds a body in bytes, both before and after gzip.
	maxBody = 16 << 20
	// bodyTimeout is how long a client may take to send a body.
	bodyTimeout = time.Minute
	// firstBuffer is how much memory a large body of unknown size reserves first, waiting if necessary. The
	// reservation grows if the body is larger.
	firstBuffer = 4 << 20
)

var errLargeBody = Refuse(http.StatusRequestEntityTooLarge, "the body exceeds %d MiB, before or after decompression: send several requests", maxBody>>20)

// body reads the whole body. The result is never nil.
func (x *exchange) body() ([]byte, error) {
	if x.r.ContentLength == 0 {
		return []byte{}, nil
	}
	if x.r.ContentLength > maxBody {
		return nil, errLargeBody
	}
	_ = http.NewResponseController(x.w).SetReadDeadline(time.Now().Add(bodyTimeout))
	from := http.MaxBytesReader(nil, x.r.Body, maxBody)
	switch encoding := strings.ToLower(x.r.Header.Get("Content-Encoding")); encoding {
	case "", "identity":
	case "gzip", "x-gzip":
		inflated, err := gzip.NewReader(from)
		if err != nil {
			return nil, bodyError(err)
		}
		return x.readGrowing(inflated)
	default:
		return nil, Refuse(http.StatusUnsupportedMediaType, "the Content-Encoding %.40q is unknown: use gzip or none", encoding)
	}
	if x.r.ContentLength < 0 {
		return x.readGrowing(from)
	}
	if err := x.memory.need(x.ctx, int(x.r.ContentLength)); err != nil {
		return nil, err
	}
	body := make([]byte, x.r.ContentLength)
	if _, err := io.ReadFull(from, body); err != nil {
		return nil, bodyError(err)
	}
	return body, nil
}

// readGrowing reads a body of unknown size.
func (x *exchange) readGrowing(from io.Reader) ([]byte, error) {
	body := bytes.NewBuffer([]byte{})
	for _, size := range []int{freeBytes, firstBuffer, maxBody + 1} {
		if err := x.memory.need(x.ctx, size); err != nil {
			return nil, err
		}
		if _, err := body.ReadFrom(io.LimitReader(from, int64(size-body.Len()))); err != nil {
			return nil, bodyError(err)
		}
		if body.Len() < size {
			x.memory.set(body.Cap())
			return body.Bytes(), nil
		}
	}
	return nil, errLargeBody
}

func bodyError(err error) error {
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

// withoutBOM removes the byte order mark that Windows programs prepend.
func withoutBOM(text []byte) []byte { return bytes.TrimPrefix(text, []byte("\ufeff")) }

// jsonDecoder returns a decoder that refuses unknown fields, because a misspelt "value" must not become a
// tombstone.
func jsonDecoder(body []byte) *json.Decoder {
	in := json.NewDecoder(bytes.NewReader(withoutBOM(body)))
	in.DisallowUnknownFields()
	return in
}

// expectEnd returns an error if the decoder's input has trailing data.
func expectEnd(in *json.Decoder) error {
	if _, err := in.Token(); err != io.EOF {
		return malformed("unexpected data after the JSON body, at byte %d", in.InputOffset())
	}
	return nil
}

// maxItems bounds the headers of a record, and the jobs or receipts of a request.
const maxItems = 1000

// short is a JSON array of up to maxItems elements. A longer one is refused before it takes memory.
type short[T any] []T

// UnmarshalJSON implements json.Unmarshaler.
func (s *short[T]) UnmarshalJSON(text []byte) error {
	if len(text) > 2*maxItems {
		var counted []struct{}
		_ = json.Unmarshal(text, &counted) // Elements of other types count too.
		if len(counted) > maxItems {
			return fmt.Errorf("a list has %d elements, but the limit is %d", len(counted), maxItems)
		}
	}
	return jsonDecoder(text).Decode((*[]T)(s))
}
