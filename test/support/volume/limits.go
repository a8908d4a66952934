package volume

import (
	"fmt"
	"time"
)

// Limits is the performance of a volume. Reads and writes share it. A field that is zero limits nothing.
type Limits struct {
	IOPS       float64
	Throughput float64       // bytes per second
	Latency    time.Duration // of each operation, after its time in the queue
}

var (
	// Unlimited is as fast as the machine allows. It suits set-up and clean-up.
	Unlimited = Limits{}
	// GP3 is the baseline of Amazon's gp3 volumes.
	GP3 = Limits{IOPS: 3000, Throughput: 131e6, Latency: time.Millisecond}
	// Narrow is a sixth of GP3, for nodes that have a fraction of a real node's CPU.
	Narrow = Limits{IOPS: 500, Throughput: 22e6, Latency: time.Millisecond}
	// Small is an entry-level SSD volume.
	Small = Limits{IOPS: 500, Throughput: 100e6, Latency: 3 * time.Millisecond}
)

// Named returns the limits of the volume type gp3, narrow or small.
func Named(name string) (Limits, error) {
	switch name {
	case "gp3":
		return GP3, nil
	case "narrow":
		return Narrow, nil
	case "small":
		return Small, nil
	}
	return Limits{}, fmt.Errorf("there is no volume type %q: choose gp3, narrow or small", name)
}

// burst is how long unused capacity accumulates.
const burst = 100 * time.Millisecond

// queue schedules operations first in, first out. It does no I/O and reads no clock.
type queue struct {
	limits Limits

	// These are the times at which each limit has served all operations so far.
	operationsServed time.Time
	bytesServed      time.Time
}

// admit queues an operation, and returns when it completes.
func (q *queue) admit(now time.Time, bytes int64) time.Time {
	earliest := now.Add(-burst)
	q.operationsServed = later(q.operationsServed, earliest).Add(serviceTime(1, q.limits.IOPS))
	q.bytesServed = later(q.bytesServed, earliest).Add(serviceTime(bytes, q.limits.Throughput))

	served := later(q.operationsServed, q.bytesServed)
	return later(now, served).Add(q.limits.Latency)
}

func serviceTime(amount int64, perSecond float64) time.Duration {
	if perSecond <= 0 {
		return 0
	}
	return time.Duration(float64(amount) * float64(time.Second) / perSecond)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
