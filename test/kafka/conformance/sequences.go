package conformance

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A sequence lists the actions of a few clients, one step after the other: "a joins", "b leaves".
// The steps are drawn at random, with lost answers, repeated requests, broken connections and
// timeouts among them. Beside each step stands the answer that its client got.
//
// A step names the client's action, and not the fields of its request: these follow from the
// answers that the client has heard. So a file of sequences can be read, and steps can be added by
// hand.
type sequence struct {
	name  string
	steps []step
}

type step struct{ does, answer string }

// A play knows the clients of one kind of sequences.
type play interface {
	// do has a client take a step. It returns the client's answer, or "" if the answer comes
	// through troupe.begin.
	do(client, verb string, args []string) string
}

// kinds are the kinds of sequences. Each is recorded in a file of its own.
var kinds = []struct {
	name string
	draw func(r *rand.Rand) []string
	play func(t *troupe) play
}{
	{"transactions", drawTransactions, newTransactionPlay},
	{"classic-groups", drawClassic, newClassicPlay},
	{"consumer-groups", drawConsumers, newConsumerPlay},
	{"mixed-groups", drawMixed, newMixedPlay},
}

// troupe are the clients of a sequence.
type troupe struct {
	*scene
	// moment is long for a request and short for a timeout. Timeouts that pass in a sequence take
	// four moments, the others minutes.
	moment time.Duration
	// over ends the sequence after this step, because the rest depends on chance.
	over bool
	// epochs are those that the clients of a group were told, if only their order counts.
	epochs []int32
	// deaf: the client does not hear the answer of this step, because its connection breaks.
	deaf bool
	// repeat sends the last request of a client once more.
	repeat map[string]func() string
	// held are the requests whose answers have not come yet, by client.
	held map[string]*heldRequest
}

type heldRequest struct {
	conn   *conn
	answer chan kmsg.Response
	hear   func(kmsg.Response) string
	deaf   bool
}

func (t *troupe) timeout() time.Duration { return 4 * t.moment }

func (t *troupe) timeoutMillis() int32 { return int32(t.timeout() / time.Millisecond) }

// elapse waits until the timeouts that run now have passed, and those that begin then have not.
func (t *troupe) elapse() { time.Sleep(6 * t.moment) }

// begin sends a request that the server may hold back. hear is called with the answer when the
// client has it.
func (t *troupe) begin(client string, node int32, req kmsg.Request, hear func(kmsg.Response) string) {
	t.repeat[client] = func() string { t.begin(client, node, req, hear); return "" }
	t.breakOff(client)
	x, err := dial(t.addrs[node])
	if err != nil {
		panic(err)
	}
	h := &heldRequest{conn: x, answer: make(chan kmsg.Response, 1), hear: hear, deaf: t.deaf}
	t.held[client] = h
	go func() {
		resp, err := x.request(req)
		if err != nil {
			resp = nil
		}
		h.answer <- resp
	}()
}

// breakOff closes the connection on which a client waits for an answer.
func (t *troupe) breakOff(client string) {
	if h := t.held[client]; h != nil {
		h.conn.nc.Close()
		<-h.answer
		delete(t.held, client)
	}
}

// arrived returns the answers that clients have got meanwhile.
func (t *troupe) arrived() map[string]string {
	out := map[string]string{}
	for _, client := range slices.Sorted(maps.Keys(t.held)) {
		h := t.held[client]
		select {
		case resp := <-h.answer:
			h.conn.nc.Close()
			delete(t.held, client)
			out[client] = "the connection is closed"
			if t.deaf = h.deaf; resp != nil {
				out[client] = h.hear(resp)
			}
		default:
		}
	}
	return out
}

// collect returns the answers that come after a step of a client. If known is set, it waits for
// these, and otherwise until no more come. That takes a fraction of a timeout, so that none passes
// in steps where no time should.
func (t *troupe) collect(client string, known *string) string {
	got := map[string]string{}
	text := func() string {
		all := maps.Clone(got)
		if t.held[client] != nil {
			all[client] = "waits"
		}
		var parts []string
		for _, c := range slices.Sorted(maps.Keys(all)) {
			parts = append(parts, c+": "+all[c])
		}
		return strings.Join(parts, ", ")
	}
	if len(t.held) == 0 {
		return ""
	}
	time.Sleep(t.moment / 20) // the request must be there before the next one
	quiet := t.moment
	if known == nil {
		quiet = t.moment / 5
	}
	for end := time.Now().Add(quiet); time.Now().Before(end); time.Sleep(time.Millisecond) {
		more := t.arrived()
		maps.Copy(got, more)
		if len(t.held) == 0 || known != nil && text() == *known {
			break
		}
		if len(more) > 0 {
			end = time.Now().Add(quiet)
		}
	}
	return text()
}

// run plays a sequence and returns it with the answers. Those that it has already are the expected
// ones.
func (s *sequence) run(kind int, c *cluster, prefix string, moment time.Duration) (out sequence, err error) {
	t := &troupe{scene: &scene{cluster: c, prefix: prefix}, moment: moment, repeat: map[string]func() string{}, held: map[string]*heldRequest{}}
	out.name = s.name
	at := ""
	defer func() {
		for _, client := range slices.Collect(maps.Keys(t.held)) {
			t.breakOff(client)
		}
		if p := recover(); p != nil {
			err = fmt.Errorf("%s %s, %s: %v", kinds[kind].name, s.name, at, p)
		}
	}()
	p := kinds[kind].play(t)
	for _, x := range s.steps {
		at = x.does
		does, deaf := strings.CutSuffix(x.does, ", unheard")
		words := strings.Fields(does)
		t.deaf = deaf
		answer := t.step(p, words)
		var known *string
		if x.answer != "" {
			rest, _ := strings.CutPrefix(x.answer, answer)
			rest = strings.TrimPrefix(rest, ", ")
			known = &rest
		}
		if more := t.collect(words[0], known); more != "" && answer != "" {
			answer += ", " + more
		} else if more != "" {
			answer = more
		}
		out.steps = append(out.steps, step{x.does, answer})
		if t.over || x.answer != "" && x.answer != answer {
			break // later steps may differ because of this
		}
	}
	return out, nil
}

func (t *troupe) step(p play, words []string) string {
	client, verb := words[0], words[1]
	switch verb {
	case "repeats": // the last request, as clients do that got no answer
		if again := t.repeat[client]; again != nil {
			return again()
		}
		return "nothing"
	case "hangs": // up, while it waits
		t.breakOff(client)
		return "ok"
	case "passes": // time does
		t.elapse()
		return "ok"
	}
	return p.do(client, verb, words[2:])
}

// call sends a request of a client until the answer is not a passing one. hear returns the text of
// the answer, and changes the client's state unless the client is deaf. The client can repeat the
// request.
func (t *troupe) call(client string, node func() int32, req kmsg.Request, hear func(resp kmsg.Response) string) string {
	again := func() string {
		for end := time.Now().Add(patience); ; pause() {
			n := node()
			resp := t.must(n, req)
			if code := firstError(resp); !slices.Contains(passingErrors, code) || time.Now().After(end) {
				if t.deaf {
					t.conns[n].nc.Close()
					delete(t.conns, n)
				}
				return hear(resp)
			}
		}
	}
	t.repeat[client] = again
	return again()
}

// passingErrors tell a client to try again: the coordinator or the leader moves or loads, or
// another request is being carried out.
var passingErrors = []int16{kerr.NotLeaderForPartition.Code, kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code, kerr.NotCoordinator.Code,
	kerr.NotEnoughReplicas.Code, kerr.ConcurrentTransactions.Code}

func named(code int16) string {
	if code == 0 {
		return "ok"
	}
	if e := kerr.TypedErrorForCode(code); e != nil {
		return e.Message
	}
	return fmt.Sprint("error ", code)
}

// firstError returns the first error code in an answer.
func firstError(resp kmsg.Response) int16 {
	var find func(v reflect.Value) int16
	find = func(v reflect.Value) int16 {
		switch v.Kind() {
		case reflect.Struct:
			for i := range v.NumField() {
				if f := v.Field(i); v.Type().Field(i).Name == "ErrorCode" && f.Int() != 0 {
					return int16(f.Int())
				} else if code := find(f); code != 0 {
					return code
				}
			}
		case reflect.Slice:
			for i := range v.Len() {
				if code := find(v.Index(i)); code != 0 {
					return code
				}
			}
		}
		return 0
	}
	return find(reflect.ValueOf(resp).Elem())
}

func codeOf(resp kmsg.Response) string { return named(firstError(resp)) }

// epoch returns an epoch or generation, or its place among the epochs of the group if only their
// order counts.
func (t *troupe) epoch(n int32) int32 {
	if t.epochs == nil || n < 0 {
		return n
	}
	if !slices.Contains(t.epochs, n) {
		t.epochs = append(t.epochs, n)
	}
	return int32(slices.Index(t.epochs, n))
}
