package console

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/records/search"
)

const (
	// recordsPerPage is how many records a page has, and clipped how many bytes of a value a list
	// shows at most.
	recordsPerPage = 50
	clipped        = 4 << 10
	// shortKey is how many bytes fit the column of keys, unless it is widened.
	shortKey = 15
	// A search ends after searchTime or searchBytes, and can go on from there.
	searchTime  = 5 * time.Second
	searchBytes = 1 << 30
	// maxShown is how much of a value a page shows. The rest can be downloaded.
	maxShown = 1 << 20
	// neighbourBytes is about how much is read to find the record before the one that a page shows.
	neighbourBytes = 1 << 20
	// maxHeaders is how many headers of a record a page shows, and maxHeader how many bytes of
	// each.
	maxHeaders, maxHeader = 100, 4096
	// maxAnswer limits the decoded records in a JSON response, in bytes. headerJSON is the approximate size of an empty
	// record header in such a response.
	maxAnswer, headerJSON = 64 << 20, 20
)

type recordsPage struct {
	display
	Topic      client.Topic
	Tab        string
	Find, From string
	Partition  string
	Partitions []int32
	Records    []row
	Next       string // the URL of the next page
	Searched   int64
	Back       time.Time
	Spent      bool
	Follow     string // the URL of the records written from now on, which begin at Since
	Since      string
	Help       string
	Order      string // "oldest", or empty for the newest first
	Reading    string // how the search was read
	Doubts     []string
	Unread     string
	LongKeys   bool
	Fields     []search.Field // shown as columns
	Guesses    []guess
	Given      given
	Undecoded  *problem
}

// preview returns the beginning of a value on one line.
func preview(b []byte, cut bool) (text, kind string) {
	if b == nil {
		return "null", "null"
	}
	if cut { // a character may be cut in two
		for n := 0; n < utf8.UTFMax && len(b) > 0 && !utf8.Valid(b); n++ {
			b = b[:len(b)-1]
		}
	}
	if len(b) == 0 {
		return "", "text"
	}
	if utf8.Valid(b) && !slices.ContainsFunc(b, func(c byte) bool { return c < ' ' && c != '\n' && c != '\t' && c != '\r' }) {
		var short bytes.Buffer
		if b[0] == '{' && json.Compact(&short, b) == nil {
			b = short.Bytes()
		}
		b = unescapeUnicode(b, cut)
		return strings.Join(strings.Fields(strings.ToValidUTF8(string(b[:min(len(b), 400)]), "")), " "), "text"
	}
	return hex.EncodeToString(b[:min(len(b), 48)]), "hex"
}

// oneTopic returns the topic that a request names.
func (r *request) oneTopic() (client.Topic, error) { return r.topicNamed(r.FormValue("name")) }

func (r *request) topicNamed(name string) (client.Topic, error) {
	if name == "" {
		return client.Topic{}, notFound("no topic is named")
	}
	t, err := r.Topic(r.ctx, name)
	if errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.InvalidTopicException) {
		err = notFound("there is no topic %q", visible(name))
	}
	return t, err
}

// selection is the records that the parameters of a page or an export ask for.
type selection struct {
	topic   client.Topic
	query   client.Newest
	wanted  *search.Search // nil for all
	decoder *decoder
}

// newSelection parses a request's parameters into a selection. Records are decoded until ctx ends.
func newSelection(ctx context.Context, r *request) (s selection, err error) {
	if s.topic, err = r.oneTopic(); err != nil {
		return s, err
	}
	if s.decoder, err = r.decoder(ctx); err != nil {
		return s, err
	}
	s.query = client.Newest{Topic: s.topic.Name, Decode: s.decoder.record, Forward: r.FormValue("order") == "oldest",
		Most: recordsPerPage, Within: searchTime, Bytes: searchBytes, Clip: clipped}
	if s.wanted = search.Parse(r.FormValue("find")); s.wanted != nil {
		s.query.Match = s.wanted.Match
	}
	if text := r.FormValue("partition"); text != "" {
		n, err := partitionOf(s.topic, text)
		if err != nil {
			return s, err
		}
		s.query.Partitions = []int32{n}
	}
	if from := strings.TrimSpace(r.FormValue("from")); strings.HasPrefix(from, "<") {
		s.query.Before, err = r.before(s.topic.Name, from)
	} else if from != "" {
		if s.query.Position, err = client.ParsePosition(from, r.Clock.Now().In(r.zone)); err != nil {
			err = failure{http.StatusBadRequest, err}
		}
	}
	return s, err
}

// listRecords shows the newest or the oldest records of a topic, or those that are searched for.
func listRecords(r *request) (view, error) {
	s, err := newSelection(r.ctx, r)
	if err != nil {
		return view{}, err
	}
	if s.wanted != nil { // each search may read a gigabyte
		select {
		case r.console.searches <- struct{}{}:
			defer func() { <-r.console.searches }()
		case <-r.ctx.Done():
			return view{}, r.ctx.Err()
		}
	}
	fields := s.decoder.fields(s.wanted)
	if !wantsJSON(r.Request) {
		s.query.Summarize = func(rec *kgo.Record) any { return summarize(rec, fields, s.wanted) }
	}
	found, err := r.Newest(r.ctx, s.query)
	if err != nil {
		return view{}, err
	}
	if wantsJSON(r.Request) {
		return s.forPrograms(r, found)
	}
	t := s.topic
	p := recordsPage{Topic: t, Tab: "records", Find: strings.TrimSpace(r.FormValue("find")),
		From: strings.TrimSpace(r.FormValue("from")), Partition: r.FormValue("partition"),
		Help: search.Help, display: s.decoder.display, Fields: fields, Given: s.decoder.Given, Searched: found.Searched, Back: found.Back,
		Spent: found.Spent, Unread: found.Unread.String()}
	for i := range t.Partitions {
		p.Partitions = append(p.Partitions, int32(i))
	}
	if s.wanted != nil {
		p.Reading, p.Doubts = s.wanted.Reading(), s.wanted.Doubts()
	}
	var shown []*kgo.Record
	for _, rec := range found.Records {
		row := newRow(rec, fields, p.display)
		p.Records = append(p.Records, row)
		shown = append(shown, rec.Record)
		p.LongKeys = p.LongKeys || len(row.KeyText()) > shortKey
	}
	withheld := r.withheld(shown...)
	for i, rec := range shown {
		p.Records[i].Withheld = withheld[rec]
	}
	r.Note(s.decoder.remark())
	p.Undecoded = s.decoder.missingPermission()
	if s.query.Forward {
		p.Order = "oldest"
	} else if p.From == "" {
		p.Follow = string(p.Link("/topic/follow", "name", t.Name, "id", t.ID, "find", p.Find, "partition", p.Partition))
		p.Since = strings.TrimPrefix(before(found.End), "<")
	}
	if strings.HasPrefix(p.From, "<") { // the form and exports begin where the first page did
		p.From = r.FormValue("began")
	}
	p.Guesses = s.decoder.guesses(p)
	if len(found.Before) > 0 {
		p.Next = string(p.link("/topic", "from", before(found.Before), "began", p.From))
	}
	return view{Title: visible(t.Name), Nav: "Topics", Data: p}, nil
}

// link returns a URL with the page's search and further parameters.
func (p recordsPage) link(to string, more ...any) template.URL {
	return p.Link(to, append(more, "name", p.Topic.Name, "find", p.Find, "partition", p.Partition, "order", p.Order)...)
}

// First returns the URL of the first page of the search.
func (p recordsPage) First() template.URL { return p.link("/topic", "from", p.From) }

// Export returns the URL of all matches as a file.
func (p recordsPage) Export(format string) template.URL {
	return p.link("/topic/export", "from", p.From, "format", format)
}

// markedRecord is a record for API clients. Transaction is "aborted" or "pending" unless the record is committed.
type markedRecord struct {
	client.Record
	Transaction string `json:"transaction,omitempty"`
}

// forPrograms returns a page's records for API clients. It fetches truncated records again in full.
func (s selection) forPrograms(r *request, found *client.Found) (view, error) {
	err := found.Unread.Err()
	if err != nil {
		return view{}, err
	}

	var all []*kgo.Record
	for _, rec := range found.Records {
		all = append(all, rec.Record)
	}
	withheld, err := r.Withheld(r.ctx, all)
	if err != nil {
		return view{}, err
	}

	out := []markedRecord{}
	size := 0
	for _, rec := range found.Records {
		whole := rec.Record
		if rec.Partial {
			if whole, err = r.Record(r.ctx, rec.Topic, rec.Partition, rec.Offset); err != nil {
				return view{}, err
			}
			s.decoder.record(whole)
		}
		for _, h := range whole.Headers {
			size += headerJSON + len(h.Key) + len(h.Value)
		}
		if size += len(whole.Key) + len(whole.Value); size > maxAnswer {
			return view{}, failure{http.StatusRequestEntityTooLarge,
				fmt.Errorf("these records have more than %s together: ask for them one by one, at /record", client.Size(maxAnswer))}
		}
		out = append(out, markedRecord{client.NewRecord(whole), withheld[rec.Record]})
	}
	return view{Data: out, Search: s.wanted}, nil
}

// withheld labels transactional records as "aborted" or "pending". If the lookup fails, the page is shown without
// labels.
func (r *request) withheld(records ...*kgo.Record) map[*kgo.Record]string {
	marks, err := r.Withheld(r.ctx, records)
	if err != nil {
		r.Note("Records of aborted transactions are not marked: " + sentence(err))
	}
	return marks
}

// before encodes the per-partition offsets at which a search resumes, for example <0:123,1:45.
func before(at map[int32]int64) string {
	var parts []string
	for p, o := range at {
		parts = append(parts, fmt.Sprintf("%d:%d", p, o))
	}
	slices.Sort(parts)
	return "<" + strings.Join(parts, ",")
}

// before parses the "from" parameter, which is either the output of the function before or a position as users type it.
// An empty value stands for the end of the log.
func (r *request) before(topic, from string) (map[int32]int64, error) {
	out := map[int32]int64{}
	if rest, ok := strings.CutPrefix(from, "<"); ok {
		for part := range strings.FieldsFuncSeq(rest, func(c rune) bool { return c == ',' }) {
			var p int32
			var o int64
			if _, err := fmt.Sscanf(part, "%d:%d", &p, &o); err != nil {
				return nil, badRequest("this page's URL is malformed")
			}
			out[p] = o
		}
		return out, nil
	}
	if from == "" || from == "end" {
		return nil, nil
	}
	found, err := r.Lookup(r.ctx, topic, from, nil)
	if err != nil {
		return nil, failure{http.StatusBadRequest, err}
	}
	for _, p := range found.All {
		out[p.Partition] = p.At
	}
	return out, nil
}

type recordPage struct {
	display
	Topic             string
	Record            client.Record
	Value, Kind       string
	KeyText           string
	Size              int
	Cut               bool
	Time              time.Time
	Headers           []header
	Newer, Older, Raw string
	Asked             int64
	Withheld          string
	Copy              *kgo.Record // see producedCopy
	Undecoded         *problem
	// Logical says that the record has values of logical types, and Stored that the user wants to see them unconverted.
	Logical, Stored bool
}

type header struct{ Name, Value string }

func headersOf(rec *kgo.Record) (all []header) {
	for _, h := range rec.Headers[:min(len(rec.Headers), maxHeaders)] {
		v, _ := whole(h.Value[:min(len(h.Value), maxHeader)], len(h.Value) > maxHeader)
		all = append(all, header{h.Key[:min(len(h.Key), maxHeader)], v})
	}
	return all
}

// record shows one record whole.
func record(r *request) (view, error) {
	partition, offset, err := recordPosition(r)
	if err != nil {
		return view{}, err
	}
	rec, err := r.Record(r.ctx, r.FormValue("name"), partition, offset)
	if err != nil {
		return view{}, err
	}
	d, err := r.decoder(r.ctx)
	if err != nil {
		return view{}, err
	}
	size := len(rec.Value)
	d.record(rec)
	r.Note(d.remark())
	if wantsJSON(r.Request) {
		withheld, err := r.Withheld(r.ctx, []*kgo.Record{rec})
		return view{Data: markedRecord{client.NewRecord(rec), withheld[rec]}}, err
	}
	p := recordPage{Topic: rec.Topic, Record: client.NewRecord(rec), Size: size, Time: rec.Timestamp, Asked: offset,
		display: d.display, Copy: producedCopy(r), Undecoded: d.missingPermission(), Stored: r.FormValue("stored") != ""}
	p.Withheld = r.withheld(rec)[rec]

	readable := search.Readable(rec)
	p.Logical = readable != rec
	if !p.Stored {
		rec = readable
	}

	p.Cut = len(rec.Value) > maxShown
	p.Value, p.Kind = whole(rec.Value[:min(len(rec.Value), maxShown)], p.Cut)
	if rec.Key != nil {
		p.KeyText, _ = whole(rec.Key[:min(len(rec.Key), maxShown)], false)
	}
	p.Headers = headersOf(rec)
	if len(rec.Headers) > maxHeaders {
		r.Note(fmt.Sprintf("These are the first %d of %s headers. chronik consume -o json prints all.", maxHeaders, count(len(rec.Headers))))
	}
	at := func(o int64) string {
		return string(p.Link("/record", "name", rec.Topic, "partition", partition, "offset", o))
	}
	// The offset before this one may have no record, because of compaction or a transaction's
	// marker.
	q := client.Newest{Topic: rec.Topic, Partitions: []int32{partition}, Before: map[int32]int64{partition: rec.Offset},
		Most: 1, Within: time.Second, Bytes: neighbourBytes, Clip: 1}
	if older, err := r.Newest(r.ctx, q); err == nil && len(older.Records) > 0 {
		p.Older = at(older.Records[0].Offset)
	}
	if newer, err := r.Record(r.ctx, rec.Topic, partition, rec.Offset+1); err == nil {
		p.Newer = at(newer.Offset)
	}
	p.Raw = string(path("/record/value", "name", rec.Topic, "partition", partition, "offset", rec.Offset))
	return view{Title: fmt.Sprintf("%s %d · %d", visible(rec.Topic), partition, rec.Offset), Nav: "Topics", Data: p}, nil
}

func recordPosition(r *request) (partition int32, offset int64, err error) {
	p, err1 := strconv.ParseInt(r.FormValue("partition"), 10, 32)
	offset, err2 := strconv.ParseInt(r.FormValue("offset"), 10, 64)
	if errors.Join(err1, err2) != nil || offset < 0 {
		return 0, 0, badRequest("a record is named by its topic, partition and offset")
	}
	return int32(p), offset, nil
}

// whole returns a value for a page of its own: JSON over several lines, other text as it is, and
// bytes as in hexdump.
func whole(b []byte, cut bool) (text, kind string) {
	if b == nil {
		return "", "null"
	}
	if t, ok := client.Indent(b); ok && !cut {
		return string(unescapeUnicode([]byte(t), false)), "JSON"
	}
	if _, kind := preview(b, cut); kind == "text" {
		return strings.ToValidUTF8(string(unescapeUnicode(b, cut)), ""), "text"
	}
	return hex.Dump(b[:min(len(b), 64<<10)]), "bytes"
}

// download sends the value of a record as a file, so that no browser interprets it.
func (c *Console) download(w http.ResponseWriter, hr *http.Request) {
	c.with(w, hr, func(r *request) {
		partition, offset, err := recordPosition(r)
		if err != nil {
			c.fail(w, r, err)
			return
		}
		rec, err := r.Record(r.ctx, r.FormValue("name"), partition, offset)
		if err != nil {
			c.fail(w, r, err)
			return
		}
		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", fmt.Sprintf("record-%d-%d", partition, rec.Offset)))
		w.Header().Set("Content-Length", strconv.Itoa(len(rec.Value)))
		_, _ = w.Write(rec.Value)
	})
}

// still reports whether the user behind a request is still logged in, or has a certificate that
// is accepted.
func (c *Console) still(r *request) bool {
	if r.user != "" {
		return c.loggedIn(r.Request) == r.user
	}
	if r.sso != nil && !c.lasts(r.sso) {
		return false
	}
	return r.visitor.Valid == nil || r.visitor.Valid()
}

// as returns the identity with which Kafka requests are made on behalf of this HTTP request.
func (r *request) as() auth.Connection {
	as := r.visitor.Connection
	if r.user != "" {
		as.User, as.Certificate = r.user, ""
		as.Account = r.account
		as.Token = nil
	}
	return as
}
