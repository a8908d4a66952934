package gateway

import (
	"net/http"
	"net/url"
	"strings"
	"time"
)

// A stream sends the answers of reads as server-sent events, with their cursors as ids. A browser's EventSource
// connects again when a stream ends, but gives up permanently after an error status. So a retriable error is sent
// as an event, even in place of the first answer.

const (
	// eventBytes bounds an event with several records. Common client libraries fail on larger ones.
	eventBytes = 64 << 10
	// idleEvents is the interval of the empty events that keep proxies from closing an idle stream.
	// streamRetryTimeout is how long a stream retries before it reports an error. Their sum stays below 15 seconds.
	idleEvents         = 12 * time.Second
	streamRetryTimeout = 2 * time.Second
)

func (x *exchange) wantsStream() bool {
	return x.route.name == "read" && strings.Contains(strings.Join(x.r.Header.Values("Accept"), ","), eventStream)
}

// lastEventID returns the id of the last event that a reconnecting client has seen, or "".
func (x *exchange) lastEventID() string {
	id := x.r.Header.Get("Last-Event-ID")
	query := x.r.URL.Query() // A request can fail before x.query is set.
	for _, name := range eventIDParams {
		if values := query[name]; id == "" && len(values) > 0 {
			id = values[len(values)-1]
		}
	}
	return url.QueryEscape(id) // This leaves a cursor unchanged, and keeps line breaks out of events.
}

// eventRoom returns the bytes that an event has for records. The rest is for its offsets and two copies of its cursor.
func eventRoom(partitions int) int { return eventBytes - 256 - 128*partitions }

// stream sends events until the client disconnects, this node stops or becomes unhealthy, or an error occurs that
// can't be retried.
func (r *reader) stream() error {
	x := r.x
	for until := time.Now(); ; until = time.Now().Add(idleEvents) {
		answer, err := r.next(until)
		if err == nil {
			if x.sendEvents(answer) != nil {
				return nil
			}
			continue
		}
		why := refusalOf(err)
		if !x.streaming && !retriable(why.status) {
			return err
		}
		if x.sendRefusal(why, r.cursor.String()) != nil || !retriable(why.status) || x.conn.broken ||
			!x.pause(retryBackoff.Max) {
			return nil
		}
	}
}

// sendRefusal sends an error as an event. id is the client's cursor, empty if it has none yet.
func (x *exchange) sendRefusal(why *refusal, id string) error {
	name := "failure"
	if retriable(why.status) {
		name = "unavailable"
	}
	return x.sendEvents([]byte(eventStart(name) + string(marshal(why)) + eventEnd(id)))
}

// eventStart and eventEnd surround an event's line of data. The id comes last, so that a client which gets half of the
// event does not skip its records.
func eventStart(name string) string { return "event: " + name + "\ndata: " }
func eventEnd(id string) string     { return "id: " + id + "\n\n" }

// sendEvents sends whole events. Before the first ones it sends the response headers.
func (x *exchange) sendEvents(events []byte) error {
	if !x.streaming {
		x.streaming = true
		x.w.Header().Set("Connection", "close")     // The next stream may get another node.
		x.w.Header().Set("X-Accel-Buffering", "no") // nginx would hold events back.
		x.begin(http.StatusOK, eventStream)
		_, _ = x.w.Write([]byte("retry: 1000\n")) // This is buffered, and send reports any error.
	}
	return x.send(events)
}
