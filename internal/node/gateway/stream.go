package gateway

import (
	"net/http"
	"slices"
	"strings"
	"time"
)

// A stream sends the answers of reads as server-sent events, with their cursors as ids. A browser's EventSource
// connects again when a stream ends, but gives up permanently after an error status. So a retriable error is sent
// as an event, even in place of the first answer.

const (
	lastEventID = "Last-Event-ID"
	// idleEvents is the interval of the empty events that keep proxies from closing an idle stream.
	// streamRetryTimeout is how long a stream retries before it reports an error. Their sum stays below 15 seconds.
	idleEvents         = 12 * time.Second
	streamRetryTimeout = 2 * time.Second
)

func (x *exchange) wantsStream() bool {
	return x.route.name == "read" && strings.Contains(strings.Join(x.r.Header.Values("Accept"), ","), eventStream)
}

// stream sends events until the client disconnects, this node stops or becomes unhealthy, or an error occurs that
// can't be retried.
func (r *reader) stream() error {
	x := r.x
	for until := time.Now(); ; until = time.Now().Add(idleEvents) {
		answer, err := r.next(until)
		if err == nil {
			if x.sendEvent("message", r.cursor.String(), answer) != nil {
				return nil
			}
			continue
		}
		why := refusalOf(err)
		if !x.streaming && !retriable(why.status) {
			return err
		}
		if x.sendRefusal(why, r.cursor.String()) != nil || !retriable(why.status) || x.conn.broken || !x.pause(mostPause) {
			return nil
		}
	}
}

// sendRefusal sends an error as an event. id is the client's cursor, empty if it has none yet.
func (x *exchange) sendRefusal(why *refusal, id string) error {
	if retriable(why.status) {
		return x.sendEvent("unavailable", id, marshal(why))
	}
	return x.sendEvent("failure", id, marshal(why))
}

// sendEvent sends an event with a line of data. Before the first event it sends the response headers.
func (x *exchange) sendEvent(name, id string, line []byte) error {
	var head string
	if !x.streaming {
		x.streaming = true
		x.w.Header().Set("Connection", "close")     // The next stream may get another node.
		x.w.Header().Set("X-Accel-Buffering", "no") // nginx would hold events back.
		x.begin(http.StatusOK, eventStream)
		head = "retry: 1000\n"
	}
	// The id comes last, so that a client which gets half of the event does not skip its records.
	return x.send(slices.Concat([]byte(head+"event: "+name+"\ndata: "), line, []byte("id: "+id+"\n\n")))
}
