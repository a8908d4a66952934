package history

import "time"

// IO is the disk I/O of one class. It holds totals in a Sample, and rates per second elsewhere.
type IO struct {
	Bytes, Operations float64
	// Wait is the time that operations have waited in the I/O scheduler, in seconds.
	Wait float64
}

func (a IO) plus(b IO) IO {
	return IO{a.Bytes + b.Bytes, a.Operations + b.Operations, a.Wait + b.Wait}
}

func (a IO) minus(b IO) IO {
	return IO{max(a.Bytes-b.Bytes, 0), max(a.Operations-b.Operations, 0), max(a.Wait-b.Wait, 0)}
}

func (a IO) dividedBy(n float64) IO {
	return IO{a.Bytes / n, a.Operations / n, a.Wait / n}
}

// MeanWait returns the seconds that an operation has waited on average, or Unknown without operations.
func (a IO) MeanWait() float64 {
	if a.Operations == 0 {
		return Unknown
	}
	return a.Wait / a.Operations
}

// NodeIO is the recent I/O of one node.
type NodeIO struct {
	Node int32 `json:"-"` // set by Gather
	// Points has the rates by class, with the oldest point first. A point without a sample is nil.
	Points []map[string]IO
	// Replication has the mean rates over the same time.
	Replication Replication `json:",omitzero"`
}

// Mean returns the average rates of a class over the points that have a sample.
func (n NodeIO) Mean(class string) IO {
	var total IO
	samples := 0
	for _, point := range n.Points {
		if point != nil {
			total = total.plus(point[class])
			samples++
		}
	}
	return total.dividedBy(float64(max(samples, 1)))
}

// ioRates returns the rates between two samples, by class.
func ioRates(now, before map[string]IO, elapsed time.Duration) map[string]IO {
	rates := map[string]IO{}
	for class, total := range now {
		rates[class] = total.minus(before[class]).dividedBy(elapsed.Seconds())
	}
	return rates
}

// io returns this node's I/O for a query, or nil if none was recorded. r.mu must be held.
func (r *Recorder) io(q Query) []NodeIO {
	var own NodeIO
	recorded := false
	for steps := min(q.IOPoints, Points) - 1; steps >= 0; steps-- {
		point := r.columnBefore(q.End, steps).io
		own.Points = append(own.Points, point)
		recorded = recorded || len(point) > 0
	}
	own.Replication = r.meanReplication(q)

	if !recorded {
		return nil
	}
	return []NodeIO{own}
}
