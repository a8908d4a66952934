package console

import (
	"bytes"
	"cmp"
	"net/http"
	"regexp"
	"strings"
)

// Code and templates write URLs from the console's root, such as /topics. The browser gets
// them relative to its page, so the console works below any prefix that a proxy removes.

// rootOf returns the URL of the console's root as seen from the page of a request.
func rootOf(r *http.Request) string {
	return cmp.Or(strings.Repeat("../", max(strings.Count(r.URL.EscapedPath(), "/")-1, 0)), "./")
}

// relative rewrites the URLs in a template's output. Users' text can't look like an attribute
// there, because its quotes are escaped.
func relative(page []byte, root string) []byte {
	for _, attribute := range []string{` href="`, ` action="`, ` src="`, ` data-follow="`} {
		page = bytes.ReplaceAll(page, []byte(attribute+"/"), []byte(attribute+root))
	}
	return page
}

// redirect leads to a page after a form. http.Redirect would make the URL absolute.
func redirect(w http.ResponseWriter, r *http.Request, to string) {
	w.Header().Set("Location", rootOf(r)+strings.TrimPrefix(to, "/"))
	w.WriteHeader(http.StatusSeeOther)
}

var (
	// simpleCommand matches one command of a pipeline or a list, with its quoted arguments.
	simpleCommand = regexp.MustCompile(`(?:'[^']*'|\\.|[^|&;'\\])+`)
	// connects matches the commands that talk to a cluster.
	connects = regexp.MustCompile(`^ *(?:kcat|chronik (?:acl|apply|backup|client|cluster|config|consume|export|group|link|` +
		`policy|produce|quota|reassign|schema|topic|txn|user|whoami)) `)
)

// addressed adds the address of a node to the commands of a line that users copy. Without it, they
// would act on the default cluster of the shell.
func addressed(line, addr string) string {
	return simpleCommand.ReplaceAllStringFunc(line, func(command string) string {
		if !connects.MatchString(command) {
			return command
		}
		words := strings.TrimRight(command, " ")
		return words + " -b " + quote(addr) + command[len(words):]
	})
}
