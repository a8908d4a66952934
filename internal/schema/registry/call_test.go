package registry

import (
	"strings"
	"testing"
)

func TestWhatAPathNames(t *testing.T) {
	tests := []struct {
		path, pattern, subject string
		version                int32
	}{
		{"/", "GET /", "", 0},
		{"/contexts", "GET /contexts", "", 0},
		{"/config", "GET /config/SCOPE", "", 0},
		{"/contexts/.c/config", "GET /config/SCOPE", ":.c:", 0},
		{"/schemas/ids/3?subject=:.c:s", "GET /schemas/ids/ID", ":.c:s", 0},
		{"//subjects/a%2Fb/versions/", "GET /subjects/SUBJECT/versions", "a/b", 0},
		{"/contexts/c/subjects/s/versions/2", "GET /subjects/SUBJECT/versions/VERSION", ":.c:s", 2},
		{"/subjects/:.:s/versions/LATEST", "GET /subjects/SUBJECT/versions/VERSION", "s", latest},
		{"/subjects/s/versions/-1", "GET /subjects/SUBJECT/versions/VERSION", "s", latest},
	}
	for _, test := range tests {
		c := mustParse(t, "GET", test.path, "")
		if c.route.pattern != test.pattern || c.subject != test.subject || c.version != test.version {
			t.Errorf("%+v: got %s, the subject %q and the version %d", test, c.route.pattern, c.subject, c.version)
		}
	}
}

func TestWhichRequestsAreMalformed(t *testing.T) {
	tests := []struct {
		name, method, path string
		code               int
	}{
		{"the query", "GET", "/subjects?a=%zz", badRequest},
		{"an escape", "GET", "/subjects/%zz/versions", badRequest},
		{"the path", "GET", "/subjects/a/b/versions", noRoute},
		{"the method", "PUT", "/subjects/s", badMethod},
		{"version 0", "GET", "/subjects/s/versions/0", badVersion},
		{"too high a version", "GET", "/subjects/s/versions/2147483648", badVersion},
		{"the id", "GET", "/schemas/ids/x", noSchema},
		{"a context for a subject", "DELETE", "/subjects/:.c:", badSubject},
		{"a control character", "DELETE", "/subjects/a%00", badSubject},
		{"two contexts", "DELETE", "/subjects/:.::.c", badSubject},
		{"a long subject", "DELETE", "/subjects/" + strings.Repeat("s", maxSubject+1), badSubject},
		{"no body", "POST", "/subjects/s", badRequest},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			_, err := parseCall(requestOf(test.method, test.path, ""))
			wantCode(t, err, test.code)
		})
	}
}
