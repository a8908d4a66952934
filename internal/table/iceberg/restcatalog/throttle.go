package restcatalog

import (
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// maxRetryAfter bounds the pause that a server can ask for.
const maxRetryAfter = 15 * time.Minute

// retryAfter returns the pause that a response asks for (RFC 9110, section 10.2.3), or 0.
func retryAfter(header http.Header, now time.Time) time.Duration {
	value := header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}

	until, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	if serverTime, err := http.ParseTime(header.Get("Date")); err == nil {
		now = serverTime
	}
	return min(max(until.Sub(now), 0), maxRetryAfter)
}

// pause is a time in which a server wants no requests. It is safe for concurrent use.
type pause struct {
	mu sync.Mutex
	// notBefore is its end, and cause the response that has asked for it.
	notBefore time.Time
	cause     error
}

// extend lets no request begin for a time. It never shortens the pause.
func (p *pause) extend(length time.Duration, cause error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	end := time.Now().Add(length)
	if end.After(p.notBefore) {
		p.notBefore = end
		p.cause = cause
	}
}

// check returns an error during the pause. The caller retries, and decides what else to do meanwhile. The cause is not
// wrapped, because nothing was sent. The text stays the same, so that each table reports the pause once.
func (p *pause) check() error {
	p.mu.Lock()
	defer p.mu.Unlock()

	if time.Now().Before(p.notBefore) {
		return fmt.Errorf("%v, and its Retry-After ends at %s", p.cause, p.notBefore.Format(time.TimeOnly))
	}
	return nil
}
