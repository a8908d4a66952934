package checks

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// History is all operations on the transient topics. Each name is a register, and a check at
// the end searches for an order of the operations that real time allows and that explains their
// outcomes (linearizability).
type History struct {
	ops  []*TopicOp
	tick int64
}

// TopicOpKind is the kind of a TopicOp.
type TopicOpKind uint8

const (
	OpCreate TopicOpKind = iota
	OpDelete
	OpConfigure
	opRead // reads the metadata at the end of the run
)

// TopicOp is an operation on one topic name.
type TopicOp struct {
	name       string
	kind       TopicOpKind
	Value      int   // the topic's retention.ms
	call, back int64 // the logical times (History.tick) of the request and the response
	outcome    metaOutcome
	exists     bool // result of opRead
}

type metaOutcome uint8

const (
	metaDone metaOutcome = iota
	metaExists
	metaMissing
	metaUnknown
	metaNothing // refused for a reason that says nothing about the topic
)

// Begin adds an operation, whose outcome is unknown until End is called.
func (h *History) Begin(name string, kind TopicOpKind, value int) *TopicOp {
	h.tick++
	op := &TopicOp{name: name, kind: kind, Value: value, call: h.tick, back: math.MaxInt64, outcome: metaUnknown}
	h.ops = append(h.ops, op)
	return op
}

// End records the response to an operation. If there was no response, err says why. sent says whether the request left
// the client.
func (h *History) End(w *Model, op *TopicOp, code *kerr.Error, err error, sent bool) {
	h.tick++
	switch {
	case !sent:
		op.outcome = metaNothing
	case err != nil || code == kerr.RequestTimedOut || code == kerr.UnknownServerError:
		return
	case code == nil:
		op.outcome = metaDone
	case code == kerr.TopicAlreadyExists:
		op.outcome = metaExists
	case code == kerr.UnknownTopicOrPartition:
		op.outcome = metaMissing
	default:
		op.outcome = metaNothing
	}
	op.back = h.tick
	w.Log("%s: operation %d value %d: outcome %d", op.name, op.kind, op.Value, op.outcome)
}

// register is the state of a topic name.
type register struct {
	exists bool
	value  int // the topic's retention.ms, 0 if it was never set
}

// step returns the states that an operation with this outcome may lead to. There are none if the
// outcome is impossible.
func (op *TopicOp) step(r register) []register {
	done := r
	possible := true
	switch op.kind {
	case OpCreate:
		done, possible = register{exists: true}, !r.exists
	case OpDelete:
		done, possible = register{}, r.exists
	case OpConfigure:
		done.value, possible = op.Value, r.exists
	case opRead:
		possible = r.exists == op.exists && (!r.exists || r.value == op.Value)
	}
	switch op.outcome {
	case metaDone:
		if !possible {
			return nil
		}
		return []register{done}
	case metaUnknown:
		if !possible || done == r {
			return []register{r}
		}
		return []register{r, done}
	case metaExists:
		if !r.exists {
			return nil
		}
	case metaMissing:
		if r.exists {
			return nil
		}
	}
	return []register{r}
}

// checkHistory checks that the operations on each topic name, and the metadata in the end, are
// linearizable.
func (w *Model) checkHistory(img *metadata.Image) {
	h := &w.History
	byName := map[string][]porcupine.Operation{}
	names := []string{}
	for _, op := range h.ops {
		if byName[op.name] == nil {
			names = append(names, op.name)
		}
		byName[op.name] = append(byName[op.name], porcupine.Operation{Input: op, Call: op.call, Output: op, Return: op.back})
	}
	slices.Sort(names)
	m := (&porcupine.NondeterministicModel{
		Init: func() []any { return []any{register{}} },
		Step: func(state, input, _ any) []any {
			var out []any
			for _, r := range input.(*TopicOp).step(state.(register)) {
				out = append(out, r)
			}
			return out
		},
		Equal: func(a, b any) bool { return a == b },
	}).ToModel()
	for _, name := range names {
		h.tick++
		read := &TopicOp{name: name, kind: opRead, call: h.tick}
		if t := img.Topics.At(name); t != nil {
			read.exists = true
			read.Value, _ = strconv.Atoi(t.Configs["retention.ms"])
		}
		ops := append(byName[name], porcupine.Operation{Input: read, Call: read.call, Output: read, Return: math.MaxInt64})
		w.Counts["operations on metadata"] += len(ops)
		switch porcupine.CheckOperationsTimeout(m, ops, 20*time.Second) {
		case porcupine.Illegal:
			w.Fail("the operations on topic %s have no order that explains their outcomes (exists in the end: %v, retention.ms %d)", name, read.exists, read.Value)
			return
		case porcupine.Unknown:
			w.Counts["histories too long to check"]++
		}
	}
}
