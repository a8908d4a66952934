package clock

import "time"

// Backoff is a pause between attempts that doubles from Min to Max. It has no jitter and does not wait, so it works
// with every Clock, and a simulation repeats it exactly.
type Backoff struct{ Min, Max time.Duration }

// Next returns the pause that follows last, which is 0 before the first one.
func (b Backoff) Next(last time.Duration) time.Duration { return min(max(2*last, b.Min), b.Max) }
