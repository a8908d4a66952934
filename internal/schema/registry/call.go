package registry

import (
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

const (
	// maxSubject bounds a subject, in bytes. It may consist of a topic's name and a type's.
	maxSubject = 1000
	// maxSettings bounds the body of a PUT, in bytes.
	maxSettings = 64 << 10
	// maxExtrasMemory bounds the memory for decoding the metadata and the rules of a schema, in bytes.
	maxExtrasMemory = 8 << 20
	// latest stands for the last version of a subject.
	latest = -1
	// noID is the id of a posted schema whose body has none.
	noID = -1
)

// call is a parsed request.
type call struct {
	Request
	route   *route
	query   url.Values
	context string // the context at the start of the path, or empty for the default context
	subject string // with its context; only the context if the request names no subject
	version int32  // 0 if the path has none
	id      int32
	guid    string
	posted  catalog.Version // the body of a POST
	leader  *leader         // set on the node that leads the topic

	uncertain bool // A failed attempt may have written the request's records.
}

// flag reports whether a parameter of the query is true.
func (c *call) flag(name string) bool { return strings.EqualFold(c.query.Get(name), "true") }

// parseCall finds the route of a request, and checks everything that does not depend on the state.
func parseCall(req Request) (*call, error) { return admit(req, Permissions{}) }

// admit is parseCall with authorization. It decodes the body only if the client may use the subject.
func admit(req Request, may Permissions) (*call, error) {
	c, err := parseTarget(req)
	if err != nil {
		return nil, err
	}
	forSubject := requiredPermissions(c)
	if err := may.check(forSubject); err != nil {
		return nil, err
	}
	if req.Method == "PUT" && len(req.Body) > maxSettings {
		return nil, refuse(tooLarge, "a config or a mode may have at most %d KiB", maxSettings>>10)
	}
	if req.Method == "POST" {
		if err := c.parsePosted(); err != nil {
			return nil, err
		}
	}
	return c, may.check(requiredPermissions(c)[len(forSubject):])
}

// parseTarget reads the path and the query.
func parseTarget(req Request) (*call, error) {
	query, err := url.ParseQuery(req.Query)
	if err != nil || !utf8.ValidString(req.Query) {
		return nil, refuse(badRequest, "the query is not valid: escape the values in it")
	}
	segments, err := splitPath(req.Path)
	if err != nil {
		return nil, err
	}
	context, segments := cutContext(segments)
	route, pattern, err := findRoute(req, segments)
	if err != nil {
		return nil, err
	}
	c := &call{Request: req, route: route, query: query, context: context, subject: context}
	for i, segment := range segments {
		if err := c.setVariable(pattern[i], segment); err != nil {
			return nil, err
		}
	}
	if !isValidSubject(c.subject, slices.Contains(pattern, "SUBJECT")) {
		return nil, refuse(badSubject,
			"a subject has 1 to %d bytes of UTF-8 without control characters, and at most one context", maxSubject)
	}
	return c, nil
}

// splitPath returns the segments of a path that are not empty, without their escapes.
func splitPath(path string) ([]string, error) {
	segments := strings.FieldsFunc(path, isSlash)
	for i, escaped := range segments {
		segment, err := url.PathUnescape(escaped)
		if err != nil {
			return nil, refuse(badRequest, "the path is not valid: %v", err)
		}
		segments[i] = segment
	}
	return segments, nil
}

// cutContext removes /contexts/NAME from the start of a path. The name may be written as c, .c
// or :.c: alike.
func cutContext(segments []string) (context string, rest []string) {
	if len(segments) < 2 || segments[0] != "contexts" {
		return "", segments
	}
	name := strings.TrimPrefix(strings.Trim(segments[1], ":"), ".")
	return catalog.ContextOf(":." + name), segments[2:]
}

// setVariable reads a segment of the path if the route's pattern has a variable in its place.
func (c *call) setVariable(variable, segment string) error {
	switch variable {
	case "SUBJECT", "SCOPE":
		c.subject = catalog.Qualify(c.context, segment)
	case "VERSION":
		version, err := parseVersion(segment)
		if err != nil {
			return err
		}
		c.version = version
	case "ID":
		id, err := strconv.ParseInt(segment, 10, 32)
		if err != nil {
			return refuse(noSchema, "Schema %.40q not found: an id is a number", segment)
		}
		c.id = int32(id)
		c.subject = catalog.Qualify(c.context, c.query.Get("subject"))
	case "GUID":
		c.guid = strings.ToLower(segment)
	}
	return nil
}

// parseVersion reads a positive number, or latest, which may also be written as -1.
func parseVersion(text string) (int32, error) {
	if strings.EqualFold(text, "latest") {
		return latest, nil
	}
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n < 1 && n != latest {
		return 0, refuse(badVersion,
			"The specified version '%.40s' is not a valid version id. Give a number from 1 to 2147483647, or latest", text)
	}
	return int32(n), nil
}

// isValidSubject checks a subject with its context. Unless needsName is set, a context alone is
// valid too.
func isValidSubject(subject string, needsName bool) bool {
	if len(subject) > maxSubject || !utf8.ValidString(subject) || strings.ContainsFunc(subject, unicode.IsControl) {
		return false
	}
	if _, name := catalog.Split(subject); needsName && name == "" {
		return false
	}
	// The catalog calls Qualify on the subject of each record, and that call must not change this subject.
	return catalog.Qualify("", subject) == subject
}

// parsePosted reads the schema in the body.
func (c *call) parsePosted() error {
	if hasTooManyReferences(c.Body) {
		return refuse(badSchema, "Invalid schema: it may have at most %d references", catalog.MaxReferences)
	}
	v := &c.posted
	v.ID = noID
	if err := c.decodeBody(v); err != nil {
		return err
	}
	if len(v.Text)+len(v.Metadata)+len(v.RuleSet) > schema.MaxText {
		return ErrTooLarge
	}
	if schema.Memory(schema.Avro, string(v.Metadata)+string(v.RuleSet)) > maxExtrasMemory { // Like Avro, both are JSON.
		return refuse(tooLarge, "the metadata and the rules of a schema have too many values")
	}
	v.Subject = c.subject
	v.Version = max(v.Version, 0)
	v.Normalize()
	return nil
}

// hasTooManyReferences counts the references in a body without taking memory for them.
func hasTooManyReferences(body []byte) bool {
	var counted struct{ References referenceCount }
	_ = json.Unmarshal(body, &counted) // decodeBody reports the errors.
	return counted.References > catalog.MaxReferences
}

type referenceCount int

// UnmarshalJSON adds the number of items in a list.
func (n *referenceCount) UnmarshalJSON(list []byte) error {
	var items []struct{}
	_ = json.Unmarshal(list, &items) // An item of another type counts too.
	*n += referenceCount(len(items))
	return nil
}

func (c *call) decodeBody(into any) error {
	expected := "a JSON object"
	if c.Method == "POST" {
		expected = `{"schema": "TEXT"}, with the schema as a string`
	}
	if err := json.Unmarshal(c.Body, into); err != nil {
		return refuse(badRequest, "the body must be %s: %.200v", expected, err)
	}
	return nil
}
