package remote

import "time"

// rest keeps batches from waiting for nothing. Too little traffic fills no object that is worth its requests, and the wait
// itself may be what keeps the traffic of an untuned producer that low. So after Limits.FutileTime without such an
// object, no small request is held for Limits.RestTime.
type rest struct {
	// futileSince is when the first of a series of objects was skipped as too small, or zero.
	futileSince time.Time
	until       time.Time
}

// after returns the state that follows a closed object. paid says that it was worth uploading.
func (r rest) after(paid bool, now time.Time, l *Limits) rest {
	switch {
	case paid:
		return rest{}
	case r.futileSince.IsZero():
		return rest{futileSince: now, until: r.until}
	case now.Sub(r.futileSince) >= l.FutileTime:
		return rest{until: now.Add(l.RestTime)}
	}
	return r
}

// excludes reports whether the batches of a request of so many bytes should not be held. A large request always is,
// because the few that a producer has in flight fill an object.
func (r rest) excludes(requestBytes int64, now time.Time, l *Limits) bool {
	isLarge := requestBytes > l.UploadCost/4
	return now.Before(r.until) && !isLarge
}
