package partition

// A Holder delays batches while their records travel to the followers through object storage. remote.Service is one,
// and documents the method.
type Holder interface {
	Hold(raftGroup uint64, batch []byte, release func()) (held bool)
}

// Delay says whether a batch may wait for remote replication before it is proposed.
type Delay int8

const (
	// NoDelay proposes the batch at once, even before held ones. It is for batches whose wait would use up something that
	// the producers of other topics need, such as the stream from the node that has forwarded them.
	NoDelay Delay = iota
	// BehindHeld makes the batch wait only for the batches that the partition holds already.
	BehindHeld
	// ThroughBucket holds the batch while its records travel.
	ThroughBucket
)

// propose gives a batch to the log, after its Delay. The batch of a transaction must have been verified by now, so that
// Producer.CheckTransaction rejects it if the marker of an abort overtakes it.
func (p *Partition) propose(r Replica, pr *produceProposal) {
	mayWait := pr.delay == ThroughBucket || pr.delay == BehindHeld && p.held.Load() > 0
	if !mayWait {
		r.Enqueue(pr)
		return
	}

	release := func() {
		if pr.proposed != nil {
			pr.proposed()
		}
		r.Enqueue(pr)
		p.held.Add(-1) // Only now may a later batch skip the Holder.
	}

	var upload []byte
	if pr.delay == ThroughBucket {
		upload = pr.batch
	}

	pr.mayWait = true
	p.held.Add(1)
	held := p.manager.cfg.Remote.Hold(p.raftGroup, upload, release)
	if !held {
		release()
	}
}

// Admitted implements multiraft.AdmittedProposal. If the queue refused a batch after its wait, the next one of the same
// producer could overtake it. Partition.reserve has counted the batch all along.
func (pr *produceProposal) Admitted() bool { return pr.mayWait }
