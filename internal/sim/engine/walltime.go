package engine

import (
	"time"
	"unsafe"
)

// reading makes a time.Time as time.Now returns it, with the readings of a wall clock, which may
// jump, and of a monotonic clock, which does not. As in production, comparisons and differences
// then use the monotonic clock, and stored times use the wall clock. Package time has no function
// that makes such a value, so reading writes its fields directly. Their layout has not changed
// since Go 1.9, and TestReadingsAreWhatTimeNowGives fails if it does.
func reading(wall time.Time, mono time.Duration) time.Time {
	const (
		hasMonotonic = 1 << 63
		nsecShift    = 30
		day          = 24 * 60 * 60
		// The wall clock's field counts from 1885. These are the seconds until 1970.
		since1885 = (1969*365 + 1969/4 - 1969/100 + 1969/400 - (1884*365 + 1884/4 - 1884/100 + 1884/400)) * day
	)
	t := time.Unix(0, 0)
	raw := (*struct {
		wall uint64
		ext  int64
		loc  *time.Location
	})(unsafe.Pointer(&t))
	raw.wall = hasMonotonic | uint64(wall.Unix()+since1885)<<nsecShift | uint64(wall.Nanosecond())
	raw.ext = int64(mono) + 1
	return t
}
