package broker

import (
	"encoding/json"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// effects has the facts about a request that the audit log needs, and that Kafka's response lacks. The coordinator's
// node collects them. If the request was forwarded, they follow the response as JSON, so that the client's node can log
// them with the user. A tagged field would not reach the old versions of an API.
//
// A nil *effects collects nothing, and costs nothing.
type effects struct {
	mu    sync.Mutex // A coordinator may report an effect after the request has timed out.
	facts effectFacts
}

// effectFacts travels between nodes of different releases, so its JSON may only get optional fields.
type effectFacts struct {
	// Replaced has the committed offsets that a commit has replaced, by topic and partition. -1 stands for none.
	Replaced map[string]map[int32]int64 `json:"replaced,omitempty"`
	// Aborted says that InitProducerId has aborted the transaction of another producer.
	Aborted bool `json:"aborted,omitempty"`
	// OtherClient says that LeaveGroup has named a member with another client id or address than its sender's.
	OtherClient bool `json:"other_client,omitempty"`
	// Created has the internal topics that a heartbeat of a streams group has created.
	Created []string `json:"created,omitempty"`
}

// noteReplaced is a group.ReplacedFunc.
func (e *effects) noteReplaced(tp record.TopicPartition, old int64) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.facts.Replaced == nil {
		e.facts.Replaced = map[string]map[int32]int64{}
	}
	if e.facts.Replaced[tp.Topic] == nil {
		e.facts.Replaced[tp.Topic] = map[int32]int64{}
	}
	e.facts.Replaced[tp.Topic][tp.Partition] = old
}

// replaced returns the offset that a commit has replaced, or -1 if there was none. ok is false if that is not known.
func (e *effects) replaced(topic string, partition int32) (old int64, ok bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	old, ok = e.facts.Replaced[topic][partition]
	return old, ok
}

func (e *effects) noteAborted() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.facts.Aborted = true
}

func (e *effects) aborted() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.facts.Aborted
}

func (e *effects) noteOtherClient() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.facts.OtherClient = true
}

func (e *effects) otherClient() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.facts.OtherClient
}

// asking returns the form of req that is forwarded, whose response fills in e. withoutEffects unwraps that response.
func (e *effects) asking(req kmsg.Request) kmsg.Request {
	if e == nil {
		return req
	}
	return effectsRequest{Request: req, effects: e}
}

// attach adds e to the response if another node has forwarded the request.
func (e *effects) attach(rc *request.Context, resp kmsg.Response) kmsg.Response {
	if e == nil || !rc.FromPeer || resp == nil {
		return resp
	}
	return effectsResponse{Response: resp, effects: e}
}

// withoutEffects returns Kafka's own response to a forwarded request.
func withoutEffects[R kmsg.Response](answer kmsg.Response) R {
	if wrapped, ok := answer.(effectsResponse); ok {
		answer = wrapped.Response
	}
	return answer.(R)
}

// effectsRequest is a request whose response may be followed by effects.
type effectsRequest struct {
	kmsg.Request
	effects *effects
}

// ResponseKind implements kmsg.Request.
func (r effectsRequest) ResponseKind() kmsg.Response {
	return effectsResponse{Response: r.Request.ResponseKind(), effects: r.effects}
}

// effectsResponse is a response between nodes, and the effects that follow it.
type effectsResponse struct {
	kmsg.Response
	effects *effects
}

// AppendTo implements kmsg.Response.
func (r effectsResponse) AppendTo(dst []byte) []byte {
	r.effects.mu.Lock()
	defer r.effects.mu.Unlock()

	facts, _ := json.Marshal(r.effects.facts) // Its types can always be encoded.
	return append(r.Response.AppendTo(dst), facts...)
}

// ReadFrom implements kmsg.Response.
func (r effectsResponse) ReadFrom(body []byte) error {
	facts, _, err := answerShape(r.Key()).WalkAnswer(r.GetVersion(), r.IsFlexible(), body)
	if err != nil {
		return err
	}
	if err := r.Response.ReadFrom(body[:len(body)-len(facts)]); err != nil {
		return err
	}

	r.effects.mu.Lock()
	defer r.effects.mu.Unlock()
	if len(facts) == 0 {
		return nil // The request was refused before it reached the coordinator.
	}
	return json.Unmarshal(facts, &r.effects.facts)
}
