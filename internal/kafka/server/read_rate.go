package server

import "time"

// graceSteps is how many times Config.writeStep a client may be behind Config.MinRate. TCP reopens its window in bursts,
// so even a steady reader shows no progress in some steps.
const graceSteps = 3

// readRate compares the rate at which a client reads with Config.MinRate. Only the time in writes counts, because the
// server has nothing for the client to read between them.
type readRate struct {
	// behind is never negative, so a client can't save up for a stall. It does not exceed the grace, so a client that
	// resumes reading soon catches up.
	behind time.Duration
}

// note records a write that has sent so many bytes in the time took.
func (r *readRate) note(cfg *Config, written int64, took time.Duration) {
	// A write that outlasts its step has waited for the server's own disk or CPU.
	waited := min(took, cfg.writeStep)
	allowed := time.Duration(float64(written) / float64(cfg.MinRate) * float64(time.Second))

	behind := r.behind + waited - allowed
	r.behind = min(max(behind, 0), graceSteps*cfg.writeStep)
}

// tooSlow reports whether the client has used up its grace.
func (r *readRate) tooSlow(cfg *Config) bool {
	return r.behind >= graceSteps*cfg.writeStep
}
