package httpserver

import (
	"net/http"
	"slices"
)

// trustsOrigin reports whether a request comes from a web page whose origin the operator has listed.
func (d *apiListener) trustsOrigin(r *http.Request) bool {
	return slices.Contains(d.Origins, r.Header.Get("Origin"))
}

// serveCORS sets the headers that let a page of a trusted origin read the response. It returns true if it has answered
// a preflight request, which browsers send without credentials.
func (d *apiListener) serveCORS(w http.ResponseWriter, r *http.Request) (answered bool) {
	h := w.Header()
	if len(d.Origins) > 0 {
		h.Set("Vary", "Origin")
	}
	if !d.trustsOrigin(r) {
		return false
	}
	h.Set("Access-Control-Allow-Origin", r.Header.Get("Origin"))
	h.Set("Access-Control-Allow-Credentials", "true")
	h.Set("Access-Control-Expose-Headers", "Retry-After")
	if r.Method != http.MethodOptions {
		return false
	}
	h.Set("Access-Control-Allow-Methods", "GET, HEAD, POST")
	h.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers")) // A write can copy any header.
	h.Set("Access-Control-Max-Age", "600")
	w.WriteHeader(http.StatusNoContent)
	return true
}
