package broker

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// sessionClient fetches in a session.
type sessionClient struct {
	t         *testing.T
	c         *client
	version   int16
	id, epoch int32
}

func (s *sessionClient) full(topic *metadata.Topic, offsets ...int64) *kmsg.FetchResponse {
	s.t.Helper()
	req := fetchReq(topic, 0, offsets...)
	req.SessionEpoch = 0
	resp := ask[*kmsg.FetchResponse](s.c, s.version, req)
	if resp.ErrorCode != 0 {
		s.t.Fatalf("%+v", resp)
	}
	s.id, s.epoch = resp.SessionID, 1
	return resp
}

func (s *sessionClient) next(edit func(*kmsg.FetchRequest)) *kmsg.FetchResponse {
	s.t.Helper()
	req := fetchReq(&metadata.Topic{}, 0)
	req.Topics, req.SessionID, req.SessionEpoch = nil, s.id, s.epoch
	if edit != nil {
		edit(req)
	}
	resp := ask[*kmsg.FetchResponse](s.c, s.version, req)
	if resp.ErrorCode == 0 {
		s.epoch++
	}
	return resp
}

func indices(r *kmsg.FetchResponse) []int32 {
	out := []int32{}
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			out = append(out, p.Partition)
		}
	}
	return out
}

func TestFetchSessionForgetsAndAdds(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 3)
	for i := range int32(3) {
		fillPart(t, f, topic, i, 1, 10)
	}
	for _, v := range []int16{7, 11, 12, 13, 17, 18} {
		s := &sessionClient{t: t, c: f.nodes[1].dial(t), version: v}
		if got := indices(s.full(topic, 0, 0)); !slices.Equal(got, []int32{0, 1}) || s.id <= 0 {
			t.Fatalf("v%d: %v, session %d", v, got, s.id)
		}
		// Records that the client does not fetch past are sent again.
		if got := indices(s.next(nil)); !slices.Equal(got, []int32{0, 1}) {
			t.Errorf("v%d again: %v", v, got)
		}
		got := indices(s.next(func(r *kmsg.FetchRequest) {
			forget := kmsg.NewFetchRequestForgottenTopic()
			forget.Topic, forget.TopicID, forget.Partitions = "t", topic.ID, []int32{0, 99}
			r.ForgottenTopics = append(r.ForgottenTopics, forget)
			add := fetchReq(topic, 0, 0, 0, 0).Topics[0]
			add.Partitions = add.Partitions[2:]
			r.Topics = append(r.Topics, add)
		}))
		if !slices.Equal(got, []int32{1, 2}) {
			t.Errorf("v%d after forgetting 0 and adding 2: %v", v, got)
		}
		// Partitions without changes are not in the answer.
		got = indices(s.next(func(r *kmsg.FetchRequest) {
			move := fetchReq(topic, 0, 0, 1).Topics[0]
			move.Partitions = move.Partitions[1:]
			r.Topics = append(r.Topics, move)
		}))
		if !slices.Equal(got, []int32{2}) {
			t.Errorf("v%d after taking 1: %v", v, got)
		}
		// A full request that names the session ends it.
		end := fetchReq(topic, 0, 0)
		end.SessionID, end.SessionEpoch = s.id, -1
		if r := ask[*kmsg.FetchResponse](s.c, v, end); r.ErrorCode != 0 || r.SessionID != 0 || len(indices(r)) != 1 {
			t.Errorf("v%d: %+v", v, r)
		}
		if r := s.next(nil); r.ErrorCode != 70 || len(r.Topics) != 0 {
			t.Errorf("v%d after its end: %+v", v, r)
		}
	}
	if n := f.nodes[1].counter(t, "chronik_broker_fetch_session_partitions"); n != 0 {
		t.Errorf("%v partitions of no session", n)
	}
}

// Every answer repeats an error, and the first one without it has the partition too.
func TestFetchSessionTellsOfErrorsAndTheirEnd(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 2)
	s := &sessionClient{t: t, c: f.nodes[1].dial(t), version: 12}
	s.full(topic, 0, 0)
	f.lead(f.part("t", 1), -1, 4)
	for range 2 {
		r := s.next(nil)
		if got := indices(r); !slices.Equal(got, []int32{1}) || r.Topics[0].Partitions[0].ErrorCode != 6 {
			t.Fatalf("%+v", r)
		}
	}
	f.lead(f.part("t", 1), 1, 5)
	if r := s.next(nil); !slices.Equal(indices(r), []int32{1}) || r.Topics[0].Partitions[0].ErrorCode != 0 {
		t.Errorf("the end of the error is not answered: %+v", r)
	}
	if r := s.next(nil); len(indices(r)) != 0 {
		t.Errorf("%+v", r)
	}
}

// Partitions with records move behind the others, so that all get their turn under a limit, whether
// their records are sent from memory or from files.
func TestFetchSessionRotates(t *testing.T) {
	for _, fromFile := range []bool{false, true} {
		f := newFleet(t, 1)
		topic := f.topic("t", 4)
		for i := range int32(4) {
			fillPart(t, f, topic, i, 20, 40<<10)
			f.part("t", i).inMemory = !fromFile
		}
		one := int32(len(f.part("t", 0).batches[0]))
		s := &sessionClient{t: t, c: f.nodes[1].dial(t), version: 12}
		served := map[int32]int{}
		count := func(r *kmsg.FetchResponse) {
			for _, p := range r.Topics[0].Partitions {
				if len(p.RecordBatches) > 0 {
					served[p.Partition]++
				}
			}
		}
		count(s.full(topic, 0, 0, 0, 0)) // all four
		for range 12 {
			count(s.next(func(r *kmsg.FetchRequest) { r.MaxBytes = one }))
		}
		for i := range int32(4) {
			if served[i] != 1+3 {
				t.Errorf("served %v: not in turn (from files: %t)", served, fromFile)
				break
			}
		}
	}
}

func TestFetchSessionIsOfOneKindOfTopicNames(t *testing.T) {
	f := newFleet(t, 1)
	topic := f.topic("t", 1)
	s := &sessionClient{t: t, c: f.nodes[1].dial(t), version: 12}
	s.full(topic, 0)
	s.version = 13
	if r := s.next(nil); r.ErrorCode != 106 {
		t.Errorf("%+v", r)
	}
}
