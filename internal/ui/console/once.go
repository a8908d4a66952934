package console

import (
	"context"
	"crypto/rand"
	"regexp"
	"sync"
	"time"
)

// A double click sends a form twice, and the browser abandons the first request. So each form of a page gets a random
// stamp. Requests with the same stamp and the same fields act once, and all get the result of the first.

// onceField is the hidden field with a form's stamp. Programs leave it out.
const onceField = "once"

// repeatTime is how long after its result a form counts as a repetition.
const repeatTime = 10 * time.Second

// postingForm matches the start tag of a form that changes something. Users' text can't match, because it is escaped.
var postingForm = regexp.MustCompile(`<form [^>]*method="post"[^>]*>`)

// stamped adds a new stamp to the forms of a page.
func stamped(page []byte) []byte {
	return postingForm.ReplaceAll(page, []byte(`$0<input type="hidden" name="`+onceField+`" value="`+rand.Text()+`">`))
}

// submissions has the forms that are being carried out, or were a moment ago. The zero value has none.
type submissions struct{ byHash sync.Map }

// result carries out a form at its first call, and returns the same at all calls.
type result func() (to string, err error)

// once calls f, unless the same form was just sent. Then it returns the result of that call.
func (s *submissions) once(r *request, f action) (string, error) {
	if r.PostFormValue(onceField) == "" {
		return f(r)
	}

	hash := seen([]string{r.as().Name(), r.URL.RequestURI(), r.PostForm.Encode()})
	first, _ := s.byHash.LoadOrStore(hash, result(sync.OnceValues(func() (string, error) {
		defer time.AfterFunc(repeatTime, func() { s.byHash.Delete(hash) })

		// The change goes on when the browser abandons this request.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), requestTime)
		defer cancel()
		steady := *r
		steady.ctx = ctx
		return f(&steady)
	})))
	return first.(result)()
}
