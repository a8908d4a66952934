package httpserver

import (
	"net/http"
	"net/http/pprof"
	"runtime"
	"sync"
	"time"
)

// contentionProfile serves Go's mutex or block profile. Recording them costs CPU time, so the runtime does it only while
// a request with the parameter "seconds" is being served.
type contentionProfile struct {
	name    string
	rate    int // for setRate while a request is being served
	setRate func(rate int)

	mu       sync.Mutex
	requests int
}

// The rates belong to the process, so all of its nodes share these.
var (
	mutexProfile = &contentionProfile{name: "mutex", rate: 1, setRate: func(rate int) { runtime.SetMutexProfileFraction(rate) }}
	blockProfile = &contentionProfile{name: "block", rate: int(100 * time.Microsecond), setRate: runtime.SetBlockProfileRate}
)

// ServeHTTP implements http.Handler.
func (p *contentionProfile) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.FormValue("seconds") != "" {
		p.begin()
		defer p.end()
	}
	pprof.Handler(p.name).ServeHTTP(w, r)
}

func (p *contentionProfile) begin() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests++
	p.setRate(p.rate)
}

func (p *contentionProfile) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests--
	if p.requests == 0 {
		p.setRate(0)
	}
}
