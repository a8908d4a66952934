package httpserver

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
)

func TestContentionIsRecordedOnlyDuringARequest(t *testing.T) {
	for query, want := range map[string][]int{"": nil, "?seconds=1": {7, 0}} {
		var rates []int
		profile := &contentionProfile{name: "mutex", rate: 7, setRate: func(rate int) { rates = append(rates, rate) }}

		response := httptest.NewRecorder()
		profile.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/debug/pprof/mutex"+query, nil))
		if response.Code != http.StatusOK || response.Body.Len() == 0 || !slices.Equal(rates, want) {
			t.Errorf("%q: status %d, %d bytes, rates %v", query, response.Code, response.Body.Len(), rates)
		}
	}
}

func TestTheLastRequestEndsTheRecording(t *testing.T) {
	rate := 0
	profile := &contentionProfile{rate: 7, setRate: func(r int) { rate = r }}
	profile.begin()
	profile.begin()
	for _, want := range []int{7, 0} {
		profile.end()
		if rate != want {
			t.Errorf("the rate is %d, want %d", rate, want)
		}
	}
}
