package record

// UnknownLag means that the lag can't be determined.
const UnknownLag = -1

// Lag returns how many offsets a consumer group is behind in a partition that has the offsets [start, end). A negative
// argument means that the offset is unknown. Commands, the console and metrics all use it.
//
// The lag is the distance from the committed offset to the end, without the offsets that have been deleted. Without a
// commit it is UnknownLag, because the consumer may begin at either end, unless the partition is empty.
func Lag(committed, start, end int64) int64 {
	switch {
	case end < 0:
		return UnknownLag
	case committed >= 0:
		return max(end-max(committed, start), 0)
	case start == end:
		return 0
	}
	return UnknownLag
}
