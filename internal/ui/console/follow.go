package console

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/records/search"
)

// heartbeat is the longest pause in a stream. The page's script takes a much longer one for a lost connection.
const heartbeat = 5 * time.Second

// follow streams a topic's new committed records until the client disconnects. Browsers receive HTML table rows, and
// API clients receive JSON lines as in chronik consume -o json.
func (c *Console) follow(w http.ResponseWriter, hr *http.Request) {
	c.with(w, hr, func(r *request) {
		leave, err := c.followers.take(r.as())
		if err != nil {
			c.fail(w, r, err)
			return
		}
		defer leave()
		t, err := r.oneTopic()
		if err != nil {
			c.fail(w, r, err)
			return
		}
		if id := r.FormValue("id"); id != "" && id != t.ID {
			c.fail(w, r, errChanged)
			return
		}
		if err := c.stream(w, r, t); err != nil {
			c.fail(w, r, err)
		}
	})
}

// stream writes the response of follow. Once the response has begun, an error ends the stream and is not returned.
func (c *Console) stream(w http.ResponseWriter, r *request, t client.Topic) error {
	shown, err := displayOf(r)
	if err != nil {
		return err
	}
	from := map[int32]kgo.Offset{}
	only := r.FormValue("partition")
	since, err := r.before(t.Name, r.FormValue("since"))
	if err != nil {
		return err
	}
	v, unread, err := r.SurveyTopic(r.ctx, t.Name, nil)
	if err != nil {
		return err
	}
	lines := wantsJSON(r.Request)
	for p, end := range v.Ends[t.Name] {
		switch at, known := since[p]; {
		case only != "" && only != strconv.Itoa(int(p)):
		case known && (unread[p] != nil || at < end.Offset):
			from[p] = kgo.NewOffset().At(at)
		case unread[p] != nil: // it is followed when it has a leader again
			from[p] = kgo.NewOffset().AfterMilli(r.Clock.Now().UnixMilli())
		default:
			from[p] = kgo.NewOffset().At(end.Offset)
		}
	}
	partitions := slices.Collect(maps.Keys(from))
	if !lines && allUnread(partitions, unread) {
		return failure{http.StatusServiceUnavailable, errors.New(unread.String())}
	}

	cl, err := c.pool.client(r.as(), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{t.Name: from}),
		kgo.FetchMaxWait(2*time.Second), kgo.FetchMaxBytes(4<<20), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	if err != nil {
		return err
	}
	defer cl.Close()
	out := http.NewResponseController(w)
	w.Header().Set("Content-Type", map[bool]string{true: "application/x-ndjson", false: "text/html; charset=utf-8"}[lines])
	w.Header().Set("X-Accel-Buffering", "no")
	wanted, rows := search.Parse(r.FormValue("find")), c.templates.in(r.zone)["records"]
	fields := shown.fields(wanted)
	setSearchWarnings(w.Header(), wanted)
	if _, err := w.Write([]byte("\n")); err != nil || out.Flush() != nil { // the browser learns at once that it follows the topic
		return nil
	}
	for r.Context().Err() == nil && c.pool.ctx.Err() == nil && c.still(r) {
		// A poll that ends without records writes an empty line, so that the connection is known to
		// live.
		ctx, cancel := context.WithTimeout(r.Context(), heartbeat)
		stop := context.AfterFunc(c.pool.ctx, cancel)
		fetches := cl.PollRecords(ctx, recordsPerPage)
		stop()
		cancel()
		_ = out.SetWriteDeadline(time.Now().Add(30 * time.Second))
		if !c.still(r) || slices.ContainsFunc(fetches.Errors(), func(e kgo.FetchError) bool { return final(e.Err) }) {
			return nil
		}
		if !lines && fetches.NumRecords() == 0 && !canRead(r, t.Name, partitions) {
			return nil // The browser connects again, and learns the cause.
		}
		d, err := r.decoder(r.Context())
		if err == nil {
			_, err = w.Write([]byte("\n"))
		}
		for it := fetches.RecordIter(); err == nil && !it.Done(); {
			rec := new(*it.Next()) // a copy, or fetches would keep all decoded values in memory
			size := len(rec.Key) + len(rec.Value)
			d.record(rec)
			if !wanted.Match(rec) {
				continue
			}
			if lines {
				err = json.NewEncoder(w).Encode(client.NewRecord(rec))
			} else {
				kept := client.ClipRecord(rec, size, clipped)
				kept.Summary = summarize(rec, fields, wanted)
				err = rows.ExecuteTemplate(w, "row", newRow(kept, fields, shown))
			}
		}
		if err == nil {
			err = out.Flush()
		}
		if err != nil {
			return nil
		}
	}
	return nil
}

// canRead reports whether some of a topic's given partitions can be read.
func canRead(r *request, topic string, partitions []int32) bool {
	ctx, cancel := context.WithTimeout(r.Context(), heartbeat)
	defer cancel()

	_, unread, err := r.SurveyTopic(ctx, topic, partitions)
	return err == nil && !allUnread(partitions, unread)
}

func allUnread(partitions []int32, unread client.Unread) bool {
	return len(partitions) > 0 && !slices.ContainsFunc(partitions, func(p int32) bool { return unread[p] == nil })
}

// final says whether a topic can't be followed any more after an error: the user may not read it,
// it was deleted, or its next record is too large or can't be parsed.
func final(err error) bool {
	_, unparsed := client.UnparsedAt(err)
	return unparsed || refused(err) || errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicID) ||
		errors.Is(err, kerr.MessageTooLarge)
}
