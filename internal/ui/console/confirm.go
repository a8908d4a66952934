package console

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
)

// A change is made in two steps. A confirmation page previews the change, and stores it in the hidden fields of a form.
// Submitting the form makes exactly that change, or none if the cluster has changed in the meantime.

// plan is the content of a confirmation page.
type plan struct {
	// What describes the change in a sentence, and Notes have its side effects.
	What  string   `json:"what"`
	Notes []string `json:"notes,omitempty"`
	// Losses say what is deleted or put at risk.
	Losses []string `json:"losses,omitempty"`
	// Rows is a table of the changes. Cells of columns whose head ends in # are numbers.
	Head []string   `json:"columns,omitempty"`
	Rows [][]string `json:"rows,omitempty"`
	// Blocked says why the change can't be made now.
	Blocked string `json:"blocked,omitempty"`
	// Fields are the hidden fields of the form.
	Fields [][2]string `json:"-"`
	Button string      `json:"-"`
	// Type is the name that the user must type to confirm a deletion.
	Type string `json:"-"`
	// Command does the same from a terminal, and Back leads to where the user came from.
	Command string `json:"command,omitempty"`
	Back    string `json:"-"`
}

// errChanged refuses a form that was made for another state of the cluster.
var errChanged = failure{http.StatusConflict, errors.New("the cluster has changed since this page was shown, so nothing was done. Go back and look again")}

var errDamaged = failure{http.StatusBadRequest, errors.New("the form is invalid: preview the change again")}

// seen returns a short hash of the state that a page has shown. The form sends the hash back, so that its handler can
// detect that the state has changed.
func seen(state any) string {
	b, _ := json.Marshal(state)
	sum := sha256.Sum256(b)
	return base64.RawURLEncoding.EncodeToString(sum[:12])
}

// times returns n followed by the singular or the plural noun.
func times(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%s %s", count(n), many)
}
