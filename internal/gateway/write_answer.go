package gateway

import (
	"slices"
)

const (
	// outcomeBytes is the memory of an outcome, and outcomeJSON about that of its JSON while it is built.
	outcomeBytes, outcomeJSON = 32, 200
	// outcomesAtOnce is how many outcomes are turned into JSON at a time.
	outcomesAtOnce = 1024
)

// answerWrite sends the response to a write: the error if there is one, the list "offsets", and the fields of rest.
// show converts outcomes to a list in the route's format. The JSON can be fifty times as large as the request, so it is
// made in parts: once to find its length, and again while it is sent.
func (x *exchange) answerWrite(failure error, outcomes []outcome, show func([]outcome) any, rest any) {
	x.workMemory.set(len(outcomes)*outcomeBytes + min(len(outcomes), outcomesAtOnce)*outcomeJSON)
	head := []byte("{")
	if failure != nil {
		head = slices.Concat(head, innerJSON(refusalOf(failure)), []byte(","))
	}
	first := min(len(outcomes), outcomesAtOnce)
	head = slices.Concat(head, []byte(`"offsets":[`), innerJSON(show(outcomes[:first])))
	tail := []byte("]}\n")
	if fields := innerJSON(rest); len(fields) > 0 {
		tail = slices.Concat([]byte("],"), fields, []byte("}\n"))
	}
	further := slices.Chunk(outcomes[first:], outcomesAtOnce)
	length := len(head) + len(tail)
	for some := range further {
		length += len(",") + len(innerJSON(show(some)))
	}
	x.beginSized(statusOf(failure), length)
	if x.sendPart(head) != nil {
		return
	}
	for some := range further {
		if x.sendPart(append([]byte(","), innerJSON(show(some))...)) != nil {
			return
		}
	}
	_ = x.send(tail) // The connection ends after an error.
}
