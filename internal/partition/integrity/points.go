package integrity

// Point is a replica's applied state at a raft index. Entries are the same on all replicas, and so
// are their points with equal origins.
type Point struct {
	Index  uint64
	End    int64  // offset after the last record
	Sum    uint64 // the total of record.Sum over all batches applied from the offset Origin on
	Origin int64
}

// recentPoints remembers a replica's points at raft indexes that are multiples of each of pointSteps, the last
// pointsKept of each. So a replica still has a point to compare with another replica's, whether it is slightly or far
// ahead.
type recentPoints struct{ rings [len(pointSteps)][]Point }

var pointSteps = [...]uint64{16, 1024, 65536}

const pointsKept = 8

// add remembers a point in each ring whose step divides its index.
func (r *recentPoints) add(p Point) {
	for i, step := range pointSteps {
		if p.Index%step != 0 {
			continue
		}
		if len(r.rings[i]) == pointsKept {
			r.rings[i] = append(r.rings[i][:0], r.rings[i][1:]...)
		}
		r.rings[i] = append(r.rings[i], p)
	}
}

// at returns the point at a raft index, if it is still remembered.
func (r *recentPoints) at(index uint64) (Point, bool) {
	for _, ring := range r.rings {
		for _, p := range ring {
			if p.Index == index {
				return p, true
			}
		}
	}
	return Point{}, false
}
