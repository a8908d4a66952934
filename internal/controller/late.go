package controller

import (
	"slices"

	"github.com/google/uuid"

	"github.com/chronik-go/chronik/internal/controller/controllerpb"
)

// The bounds of lastAnswers: the number of answers, and their items together.
const (
	maxLastAnswers     = 512
	maxLastAnswerItems = 50_000
)

// lastAnswers has this node's answers to requests whose earlier attempts may still arrive, the
// oldest first. The image marks only the items that have changed something. A late attempt would
// decide the other items anew, and could delete a topic that was created after the answer.
type lastAnswers []lastAnswer

type lastAnswer struct {
	request uuid.UUID
	answer  *controllerpb.Answer
}

// to returns the answer to a request, or nil.
func (l lastAnswers) to(request uuid.UUID) *controllerpb.Answer {
	for _, a := range l {
		if a.request == request {
			return a.answer
		}
	}
	return nil
}

// add remembers the answer of a complete decision, if its request was sent before.
func (l *lastAnswers) add(d *decision) {
	if !d.again || d.repeatable() {
		return
	}
	all, items := append(*l, lastAnswer{d.id, d.answer()}), 0
	for i, a := range slices.Backward(all) {
		items += len(a.answer.Items)
		if len(all)-i > maxLastAnswers || items > maxLastAnswerItems {
			all = slices.Delete(all, 0, i+1)
			break
		}
	}
	*l = all
}
