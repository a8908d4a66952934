package activity

import (
	"maps"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// maxUsers is how many users have counters of their own, and maxUserName is the longest name that gets them.
	maxUsers    = 1000
	maxUserName = 255
	// userExpiry is how many intervals, an hour in all, a user keeps unused counters while other users get none.
	userExpiry = 3600 / intervalSeconds
)

// UserTotals is what a user has done since the node's start. The totals never decrease.
type UserTotals struct {
	// User is empty for the sum of the users that have no counters of their own.
	User string
	// Produced and Fetched count the bytes of record batches.
	Requests, Produced, Fetched int64
	Throttle                    time.Duration
}

type userCounters struct {
	requests, produced, fetched, throttle atomic.Int64

	// interval is the last one in which a connection has looked the counters up. Ledger.mu guards it.
	interval uint64
}

// add counts a request.
func (u *userCounters) add(r *Request) {
	u.requests.Add(1)
	if r.Throttle > 0 {
		u.throttle.Add(int64(r.Throttle))
	}

	var produced, fetched int64
	for i := range r.Usage.topics {
		produced += r.Usage.topics[i].Produced
		fetched += r.Usage.topics[i].Fetched
	}
	if produced > 0 {
		u.produced.Add(produced)
	}
	if fetched > 0 {
		u.fetched.Add(fetched)
	}
}

func (u *userCounters) totals(user string) UserTotals {
	return UserTotals{user, u.requests.Load(), u.produced.Load(), u.fetched.Load(), time.Duration(u.throttle.Load())}
}

// countersOf returns where a user's requests count during an interval, or nil for a client without a user. It needs l.mu.
func (l *Ledger) countersOf(user string, interval uint64) *userCounters {
	if user == "" {
		return nil
	}

	u := l.users[user]
	if u == nil {
		if len(l.users) >= maxUsers || len(user) > maxUserName {
			return &l.otherUsers
		}
		if l.users == nil {
			l.users = map[string]*userCounters{}
		}
		u = &userCounters{}
		l.users[strings.Clone(user)] = u
	}
	u.interval = interval
	return u
}

// Users returns the totals of each user, in no particular order. While there is no room for further users, it first drops
// those that have expired. So a user's totals are missing from one result before they begin at zero again.
func (l *Ledger) Users(now time.Time) []UserTotals {
	l.mu.Lock()
	defer l.mu.Unlock()

	if len(l.users) >= maxUsers {
		maps.DeleteFunc(l.users, func(_ string, u *userCounters) bool { return u.interval+userExpiry < intervalAt(now) })
	}

	all := make([]UserTotals, 0, len(l.users)+1)
	for user, u := range l.users {
		all = append(all, u.totals(user))
	}
	if l.otherUsers.requests.Load() > 0 {
		all = append(all, l.otherUsers.totals(""))
	}
	return all
}
