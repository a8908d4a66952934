package fetch

import "context"

// measure finds out how many bytes a read would return, from positions in the logs. It asks only the local partitions
// that have changed, and stops once it is clear that the fetch should read.
func (op *fetchOp) measure(ctx context.Context) {
	op.reauthorize(ctx)
	op.bytes = 0
	op.more = false

	began := op.rc.Quota.Begin()
	for i := range op.reads {
		r := &op.reads[i]
		if op.more || op.bytes >= op.minBytes {
			break
		}

		if r.local != nil && (!r.current || r.err != nil) {
			op.measureLocal(r)
		}
		op.more = r.result.More
		op.bytes += r.size() + r.result.Available
	}
	op.rc.Quota.Work(began)

	op.classifyRead()
}

func (op *fetchOp) measureLocal(r *fetchRead) {
	req := op.beginLook(r)
	req.MaxBytes = max(int(r.part.maxBytes), 0)
	req.Measure = &r.position

	result, err := r.local.Fetch(req)
	r.caughtUp = r.caughtUp || result.Available == 0 && !result.More
	op.setResult(r, &req, &result, err)
}

// worthReading reports whether the last measurement has found a reason to respond, by the rules in poll.go.
func (op *fetchOp) worthReading() bool {
	return op.bytes >= op.minBytes || op.more || op.mustRespond()
}
