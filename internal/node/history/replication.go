package history

import "time"

// Replication is the bytes that topics with remote replication have sent to other racks, through the bucket and directly.
// It holds totals in a Sample, and rates per second elsewhere.
type Replication struct {
	Bucket, Direct float64
	// Failing says that the bucket has not worked for the node or a follower, at the latest sample.
	Failing bool
}

func (r Replication) rateSince(before Replication, elapsed time.Duration) Replication {
	r.Bucket = (r.Bucket - before.Bucket) / elapsed.Seconds()
	r.Direct = (r.Direct - before.Direct) / elapsed.Seconds()
	return r
}

// meanReplication returns the mean rates over those of a query's IOPoints that have a sample. r.mu must be held.
func (r *Recorder) meanReplication(q Query) Replication {
	var sum Replication
	samples := 0.0
	for steps := range min(q.IOPoints, Points) {
		c := r.columnBefore(q.End, steps)
		if !c.rates {
			continue
		}

		if samples == 0 {
			sum.Failing = c.replication.Failing
		}
		sum.Bucket += c.replication.Bucket
		sum.Direct += c.replication.Direct
		samples++
	}

	sum.Bucket /= max(samples, 1)
	sum.Direct /= max(samples, 1)
	return sum
}
