package registry

import (
	"cmp"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/schema"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

const (
	// maxSubject bounds a subject, in bytes. It may consist of a topic's name and a type's.
	maxSubject = 1000
	// latest stands for the last version of a subject.
	latest = -1
)

// route is a call of the API.
type route struct {
	// pattern is the method and the path. SUBJECT, VERSION, ID and GUID stand for a part of it.
	// SCOPE is a subject or a context, and may be missing.
	pattern string
	// needs is the operation on the subject that a client must be allowed, or auth.Alter on the
	// cluster. Without one, the answer says which clients may see it.
	needs  auth.Operation
	handle func(*call) (any, error)
	fixed  string // the answer of a route without handle
	cached bool
}

var routes = []route{
	{pattern: "GET/schemas/ids/ID", handle: schemaByID, cached: true},
	{pattern: "GET/schemas/ids/ID/schema", handle: schemaByID, cached: true},
	{pattern: "GET/schemas/guids/GUID", handle: schemaByID, cached: true},
	{pattern: "GET/schemas/ids/ID/subjects", handle: usesOfID},
	{pattern: "GET/schemas/ids/ID/versions", handle: usesOfID},
	{pattern: "GET/schemas/types", fixed: `["AVRO","JSON","PROTOBUF"]`},
	{pattern: "GET", fixed: "{}"},
	{pattern: "GET/schemas", handle: listSchemas},
	{pattern: "GET/subjects", handle: listSubjects},
	{pattern: "GET/contexts", handle: listContexts},
	{pattern: "GET/subjects/SUBJECT/versions", needs: auth.Read, handle: listVersions},
	{pattern: "GET/subjects/SUBJECT/versions/VERSION", needs: auth.Read, handle: getVersion},
	{pattern: "GET/subjects/SUBJECT/versions/VERSION/schema", needs: auth.Read, handle: getVersion},
	{pattern: "GET/subjects/SUBJECT/versions/VERSION/referencedby", needs: auth.Read, handle: listUsers},
	{pattern: "GET/subjects/SUBJECT/metadata", needs: auth.Read, handle: versionByMetadata},
	{pattern: "POST/subjects/SUBJECT", needs: auth.Read, handle: lookUp},
	{pattern: "POST/subjects/SUBJECT/versions", needs: auth.Write, handle: register},
	{pattern: "POST/compatibility/subjects/SUBJECT/versions", needs: auth.Read, handle: checkCompatibility},
	{pattern: "POST/compatibility/subjects/SUBJECT/versions/VERSION", needs: auth.Read, handle: checkCompatibility},
	{pattern: "DELETE/subjects/SUBJECT", needs: auth.Delete, handle: deleteSubject},
	{pattern: "DELETE/subjects/SUBJECT/versions/VERSION", needs: auth.Delete, handle: deleteVersion},
	{pattern: "GET/config/SCOPE", needs: auth.Read, handle: configs.get},
	{pattern: "PUT/config/SCOPE", needs: auth.AlterConfigs, handle: putConfig},
	{pattern: "DELETE/config/SCOPE", needs: auth.AlterConfigs, handle: configs.remove},
	{pattern: "GET/mode/SCOPE", needs: auth.Read, handle: modes.get},
	{pattern: "PUT/mode/SCOPE", needs: auth.Alter, handle: putMode}, // imports choose ids for all
	{pattern: "DELETE/mode/SCOPE", needs: auth.Alter, handle: modes.remove},
}

// call is a parsed request.
type call struct {
	Request
	route   *route
	query   url.Values
	context string // that the path names
	subject string // with its context
	version int32  // 0 if the path has none
	id      int32
	guid    string
	posted  catalog.Version // with ID -1 if the body has none
	leader  *leader
}

func (c *call) flag(name string) bool { return strings.EqualFold(c.query.Get(name), "true") }

func (c *call) endsIn(word string) bool { return strings.HasSuffix(c.route.pattern, "/"+word) }

func parseCall(req Request) (c *call, err error) {
	c = &call{Request: req}
	if c.query, err = url.ParseQuery(req.Query); err != nil || !utf8.ValidString(req.Query) {
		return nil, refuse(badRequest, "the query is not valid: escape the values in it")
	}
	parts := strings.FieldsFunc(req.Path, func(r rune) bool { return r == '/' })
	for i := range parts {
		if parts[i], err = url.PathUnescape(parts[i]); err != nil {
			return nil, refuse(badRequest, "the path is not valid: %v", err)
		}
	}
	if len(parts) > 1 && parts[0] == "contexts" {
		c.context, parts = catalog.ContextOf(":."+strings.TrimPrefix(strings.Trim(parts[1], ":"), ".")), parts[2:]
	}
	code := noRoute
	for i := range routes {
		words := strings.Split(routes[i].pattern, "/")
		method, words := words[0], words[1:]
		if len(words) == 2 && words[1] == "SCOPE" && len(parts) == 1 {
			words = words[:1]
		}
		if !slices.EqualFunc(words, parts, func(word, part string) bool { return word == part || word[0] < 'a' }) {
			continue
		}
		if code = badMethod; method == req.Method {
			c.route = &routes[i]
			return c, c.take(words, parts)
		}
	}
	return nil, refuse(code, "the registry has no call %.20s %.300s; a / in a subject is written %%2F", req.Method, req.Path)
}

// take reads the variable parts of the path, and a schema in the body.
func (c *call) take(words, parts []string) error {
	c.subject = c.context
	for i, part := range parts {
		switch words[i] {
		case "SUBJECT", "SCOPE":
			c.subject = catalog.Qualify(c.context, part)
		case "VERSION":
			n, err := strconv.ParseInt(part, 10, 32)
			if c.version = int32(n); strings.EqualFold(part, "latest") || n == latest {
				c.version = latest
			} else if err != nil || n < 1 {
				return refuse(badVersion, "the version %.40q is neither a number from 1 to 2147483647 nor latest", part)
			}
		case "ID":
			n, err := strconv.ParseInt(part, 10, 32)
			if err != nil {
				return refuse(noSchema, "Schema %.40q not found: an id is a number", part)
			}
			c.id, c.subject = int32(n), catalog.Qualify(c.context, c.query.Get("subject"))
		case "GUID":
			c.guid = strings.ToLower(part)
		}
	}
	if _, name := catalog.Split(c.subject); len(c.subject) > maxSubject || !utf8.ValidString(c.subject) || strings.ContainsFunc(c.subject, unicode.IsControl) ||
		name == "" && slices.Contains(words, "SUBJECT") || catalog.Qualify("", c.subject) != c.subject {
		return refuse(badSubject, "a subject has 1 to %d bytes of UTF-8 without control characters, and at most one context", maxSubject)
	}
	if c.Method != "POST" {
		return nil
	}
	v := &c.posted
	v.ID = -1
	if err := c.decode(v); err != nil {
		return err
	}
	if len(v.Text)+len(v.Metadata)+len(v.RuleSet) > schema.MaxText {
		return ErrTooLarge
	}
	if len(v.References) > catalog.MaxReferences {
		return refuse(badSchema, "a schema may have at most %d references", catalog.MaxReferences)
	}
	v.Subject, v.Version = c.subject, max(v.Version, 0)
	v.Tidy()
	return nil
}

func (c *call) decode(into any) error {
	if err := json.Unmarshal(c.Body, into); err != nil {
		const schema = `{"schema": "TEXT"}, with the schema as a string`
		return refuse(badRequest, "the body must be %s: %.200v", cmp.Or(map[string]string{"POST": schema}[c.Method], "an object of JSON"), err)
	}
	return nil
}
