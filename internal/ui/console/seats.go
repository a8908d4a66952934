package console

import (
	"cmp"
	"errors"
	"net/http"
	"sync"

	"github.com/chronik-go/chronik/internal/auth"
)

const (
	// maxFollowers is how many pages follow topics at a time, and maxFollowing how many of them one
	// person has.
	maxFollowers = 16
	maxFollowing = 4
)

// seats are the places of pages that follow topics. The zero value has none taken.
type seats struct {
	mu    sync.Mutex
	all   int
	taken map[string]int // by person
}

// take gives a person a place, until leave is called. Visitors without a login are told apart by
// their addresses.
func (s *seats) take(as auth.Connection) (leave func(), err error) {
	who := cmp.Or(as.User, as.Certificate, auth.HostOf(as.Remote).String())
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
