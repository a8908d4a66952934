package registry

import (
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/version"
	"github.com/chronik-go/chronik/internal/schema/catalog"
)

// route is a call of the API.
type route struct {
	// pattern is the method and the path. SUBJECT, VERSION, ID and GUID are variables that stand for
	// a segment of the path. SCOPE is a subject or a context, and may be missing.
	pattern string
	// needs is the operation on the subject that a client must be allowed, or auth.Alter on the cluster. If needs is 0,
	// the answer says which clients may see it.
	needs auth.Operation
	// audit has the event that auditEntry describes, or says why there is none.
	audit audit.Declaration
	// handle runs on the leader. Its result is an *answer, a []item, or a value to be sent as JSON.
	handle func(*call) (any, error)
	// fixed is the body of the answer if there is no handle.
	fixed string
	// cached says that the request names a schema by its id or GUID, so that nodes may keep the answer.
	cached bool
}

var routes = []route{
	{pattern: "GET /schemas/ids/ID", handle: schemaByID, cached: true, audit: audit.ReadOnly},
	{pattern: "GET /schemas/ids/ID/schema", handle: schemaByID, cached: true, audit: audit.ReadOnly},
	{pattern: "GET /schemas/guids/GUID", handle: schemaByID, cached: true, audit: audit.ReadOnly},
	{pattern: "GET /schemas/ids/ID/subjects", handle: listUsesOfID, audit: audit.ReadOnly},
	{pattern: "GET /schemas/ids/ID/versions", handle: listUsesOfID, audit: audit.ReadOnly},
	{pattern: "GET /schemas/types", fixed: `["AVRO","JSON","PROTOBUF"]`, audit: audit.ReadOnly},
	{pattern: "GET /", fixed: "{}", audit: audit.ReadOnly},
	{pattern: "GET /v1/metadata/version", fixed: versionBody(), audit: audit.ReadOnly},
	{pattern: "GET /schemas", handle: listSchemas, audit: audit.ReadOnly},
	{pattern: "GET /subjects", handle: listSubjects, audit: audit.ReadOnly},
	{pattern: "GET /contexts", handle: listContexts, audit: audit.ReadOnly},
	{pattern: "GET /subjects/SUBJECT/versions", needs: auth.Read, handle: listVersions, audit: audit.ReadOnly},
	{pattern: "GET /subjects/SUBJECT/versions/VERSION", needs: auth.Read, handle: getVersion, audit: audit.ReadOnly},
	{pattern: "GET /subjects/SUBJECT/versions/VERSION/schema", needs: auth.Read, handle: getVersion, audit: audit.ReadOnly},
	{pattern: "GET /subjects/SUBJECT/versions/VERSION/referencedby", needs: auth.Read, handle: listReferrers, audit: audit.ReadOnly},
	{pattern: "GET /subjects/SUBJECT/metadata", needs: auth.Read, handle: versionByMetadata, audit: audit.ReadOnly},
	{pattern: "POST /subjects/SUBJECT", needs: auth.Read, handle: lookUp, audit: audit.ReadOnly},
	{pattern: "POST /subjects/SUBJECT/versions", needs: auth.Write, handle: register, audit: registers},
	{pattern: "POST /compatibility/subjects/SUBJECT/versions", needs: auth.Read, handle: checkCompatibility, audit: audit.ReadOnly},
	{pattern: "POST /compatibility/subjects/SUBJECT/versions/VERSION", needs: auth.Read, handle: checkCompatibility, audit: audit.ReadOnly},
	{pattern: "DELETE /subjects/SUBJECT", needs: auth.Delete, handle: deleteSubject, audit: deletes},
	{pattern: "DELETE /subjects/SUBJECT/versions/VERSION", needs: auth.Delete, handle: deleteVersion, audit: deletes},
	{pattern: "GET /config/SCOPE", needs: auth.Read, handle: configs.get, audit: audit.ReadOnly},
	{pattern: "PUT /config/SCOPE", needs: auth.AlterConfigs, handle: putConfig, audit: changesSetting},
	{pattern: "DELETE /config/SCOPE", needs: auth.AlterConfigs, handle: configs.remove, audit: changesSetting},
	{pattern: "GET /mode/SCOPE", needs: auth.Read, handle: modes.get, audit: audit.ReadOnly},
	{pattern: "PUT /mode/SCOPE", needs: auth.Alter, handle: putMode, audit: changesSetting}, // Imported ids affect all subjects.
	{pattern: "DELETE /mode/SCOPE", needs: auth.Alter, handle: modes.remove, audit: changesSetting},
	{pattern: verifyMethod + " /claims", handle: verifyClaims, audit: audit.ReadOnly},
}

// versionBody names Chronik's release.
func versionBody() string {
	build := version.This()
	return string(catalog.Marshal(map[string]string{"version": strings.TrimPrefix(build.Version, "v"), "commitId": build.Commit}))
}

// findRoute returns the route for a request whose path has the given segments. pattern has the
// route's word or variable for each segment.
func findRoute(req Request, segments []string) (r *route, pattern []string, err error) {
	code := noRoute
	for i := range routes {
		method, pattern := routes[i].split(len(segments))
		if !slices.EqualFunc(pattern, segments, matchesSegment) {
			continue
		}
		if method == req.Method {
			return &routes[i], pattern, nil
		}
		code = badMethod
	}
	return nil, nil, refuse(code, "the registry has no endpoint %.20s %.300s; a / in a subject is written %%2F",
		req.Method, req.Path)
}

// split returns the route's method, and its pattern for a path with a number of segments.
func (r *route) split(segments int) (method string, pattern []string) {
	method, path, _ := strings.Cut(r.pattern, " ")
	if segments == 1 {
		path = strings.TrimSuffix(path, "/SCOPE")
	}
	return method, strings.FieldsFunc(path, isSlash)
}

func isSlash(r rune) bool { return r == '/' }

// matchesSegment reports whether a word of a pattern is the segment itself, or a variable.
func matchesSegment(word, segment string) bool {
	isVariable := 'A' <= word[0] && word[0] <= 'Z'
	return isVariable || word == segment
}

// endsIn reports whether the last word of the route's pattern is the given one.
func (r *route) endsIn(word string) bool { return strings.HasSuffix(r.pattern, "/"+word) }
