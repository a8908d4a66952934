package gateway

import (
	"bytes"
	"cmp"
	"encoding/json/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/records"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

const (
	// maxRecords bounds the records of a request.
	maxRecords = 100_000
	// maxInput bounds the memory of those records, in bytes.
	maxInput = 48 << 20
	// anyPartition is the partition of a record whose client has chosen none.
	anyPartition int32 = -1
	// recordCost and headerCost are about the bytes of memory that a record and a header take besides
	// their content.
	recordCost, headerCost = 256, 48
)

var errLargeInput = Refuse(http.StatusRequestEntityTooLarge, "a request has at most %d records, and fewer if they are large or have many headers: "+
	"send several requests", maxRecords)

// input has the records of a write.
type input struct {
	x       *exchange
	records []*notation.Message
	size    int // the records' approximate memory use, in bytes

	confluent  bool     // the request uses Confluent's API
	registered []string // the subjects to which the request has added a schema
}

func (in *input) add(r *notation.Message) error {
	size := recordCost + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerCost + len(h.Key) + len(h.Value)
	}
	in.size += size
	if len(in.records) == maxRecords || in.size > maxInput {
		return errLargeInput
	}
	if err := in.x.workMemory.add(in.x.ctx, size); err != nil {
		return err
	}
	in.records = append(in.records, r)
	return nil
}

// unreadable turns a parse error into an error response that names the record which was being read.
func (in *input) unreadable(err error) error {
	return malformed("record %d: %.300v", len(in.records)+1, explainJSON(err))
}

func serveWrite(x *exchange) error {
	common, err := commonFields(x.query, x.r.Header, x.g.cfg.Clock.Now())
	if err != nil {
		return err
	}
	form := cmp.Or(x.query.Get("input"), "value")
	read := inputs[form]
	if read == nil {
		return malformed("input=%.40s is unknown: write value, lines or json", x.query.Get("input"))
	}
	receive := x.text
	if form == "value" && !x.query.Has("subject") {
		receive = x.body
	}
	body, err := receive()
	if err != nil {
		return err
	}
	in := input{x: x}
	if err := read(&in, body, common); err != nil {
		return err
	}
	if err := in.encodeBySubject(records.Key, "key_subject", "key_message"); err != nil {
		return err
	}
	if err := in.encodeBySubject(records.Value, "subject", "message"); err != nil {
		return err
	}
	outcomes, err := x.write(&in)
	if outcomes == nil {
		return err
	}
	x.answerWrite(err, outcomes, func(some []outcome) any { return some }, struct{}{})
	return nil
}

// credentials are the headers of a request that are never copied into records.
var credentials = []string{"Authorization", "Proxy-Authorization", "Cookie"}

// commonFields returns the fields that the parameters give to all records of a request.
func commonFields(query url.Values, header http.Header, now time.Time) (r notation.Message, err error) {
	if query.Has("key") {
		r.Key = []byte(query.Get("key"))
	}
	r.Partition = anyPartition
	if query.Has("partition") {
		if r.Partition, err = parsePartition(query.Get("partition")); err != nil {
			return r, err
		}
	}
	if query.Has("time") {
		if r.Timestamp, err = parseTime(query.Get("time"), now); err != nil {
			return r, err
		}
	}
	for _, text := range query["header"] {
		name, value, ok := strings.Cut(text, ":")
		if !ok {
			return r, malformed("header=%.40s is not of the form NAME:VALUE", text)
		}
		r.Headers = append(r.Headers, notation.MessageHeader{Key: name, Value: []byte(value)})
	}
	kept := map[string]bool{}
	for _, name := range query["keep"] {
		canonical := http.CanonicalHeaderKey(name)
		if slices.Contains(credentials, canonical) {
			return r, malformed("keep=%s would show your credentials to every reader", name)
		}
		if kept[canonical] || strings.ContainsAny(name, ", :") {
			return r, malformed("keep=%.40s: give keep once for each header", name)
		}
		kept[canonical] = true
		for _, value := range header[canonical] {
			r.Headers = append(r.Headers, notation.MessageHeader{Key: name, Value: []byte(value)})
		}
	}
	return r, nil
}

// inputs maps each value of the query parameter "input" to the parser for that body format.
var inputs = map[string]func(in *input, body []byte, common notation.Message) error{
	"value": (*input).readValue, "lines": (*input).readLines, "json": (*input).readJSON,
}

func (in *input) readValue(body []byte, common notation.Message) error {
	common.Value = body
	return in.add(&common)
}

// readLines adds one record for each non-empty line, with the line as its value.
func (in *input) readLines(body []byte, common notation.Message) error {
	for line := range bytes.SplitSeq(body, lineEnd(body)) {
		line = bytes.TrimSuffix(line, []byte("\r"))
		if len(line) == 0 {
			continue
		}
		if err := in.readValue(line, common); err != nil {
			return err
		}
	}
	return nil
}

// readJSON reads records as chronik consume -o json prints them. As in chronik produce, the partition field of each
// record is ignored.
func (in *input) readJSON(body []byte, common notation.Message) error {
	if !utf8.Valid(body) { // Package json would replace the bytes.
		return malformed("the body is not UTF-8: %s, or give other bytes as key_base64 and value_base64", nameTheCharset)
	}
	done, err := in.x.reserveParser(body)
	if err != nil {
		return err
	}
	defer done()
	from := jsonDecoder(body)
	for more(from) {
		var given struct {
			notation.RecordInput
			Headers short[notation.Header] `json:"headers"`
		}
		if err := json.UnmarshalDecode(from, &given); err != nil {
			return malformed("%v (to write each line as a value, give input=lines)", in.unreadable(err))
		}
		given.Record.Headers = given.Headers
		r, err := given.ToProduce()
		if err != nil {
			return in.unreadable(err)
		}
		r.Partition = common.Partition
		r.Headers = append(r.Headers, common.Headers...)
		if r.Key == nil {
			r.Key = common.Key
		}
		if r.Timestamp.IsZero() {
			r.Timestamp = common.Timestamp
		}
		if err := in.add(r); err != nil {
			return err
		}
	}
	return expectEnd(from, body)
}
