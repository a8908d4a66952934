package console

import (
	"cmp"
	"errors"
	"net/http"
	"sync"

	"github.com/chronik-go/chronik/internal/auth"
)

const (
	// maxFollowers limits the pages that follow topics at a time, and maxFollowing limits them per user.
	maxFollowers = 16
	maxFollowing = 4
)

// followLimiter limits the number of pages that follow topics. The zero value is ready to use.
type followLimiter struct {
	mu    sync.Mutex
	all   int
	taken map[string]int // by user
}

// take reserves a slot for a user until leave is called. Anonymous visitors are identified by address.
func (s *followLimiter) take(as auth.Connection) (leave func(), err error) {
	who := cmp.Or(as.Name(), auth.HostOf(as.Remote).String())
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.taken[who] >= maxFollowing:
		return nil, failure{http.StatusServiceUnavailable, errors.New("you follow four topics on this node already: stop following one of them")}
	case s.all >= maxFollowers:
		return nil, failure{http.StatusServiceUnavailable, errors.New("too many pages follow topics on this node: close some, or use another node")}
	}
	if s.taken == nil {
		s.taken = map[string]int{}
	}
	s.all++
	s.taken[who]++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.all--
		if s.taken[who]--; s.taken[who] == 0 {
			delete(s.taken, who)
		}
	}, nil
}
