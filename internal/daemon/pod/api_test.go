package pod

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func answering(t *testing.T, code int, body string) *API {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(code)
		fmt.Fprint(w, body)
	}))
	t.Cleanup(server.Close)
	return &API{url: server.URL, client: server.Client()}
}

func TestARefusalIsNotTakenForAMachineWithoutAZone(t *testing.T) {
	zone, err := answering(t, 200, `{"metadata":{"labels":{"topology.kubernetes.io/zone":"a"}}}`).Zone(t.Context(), "m")
	if zone != "a" || err != nil {
		t.Errorf("got %q, %v", zone, err)
	}
	_, err = answering(t, 403, `{"code":403,"message":"cannot get nodes"}`).Zone(t.Context(), "m")
	if err == nil || !strings.Contains(err.Error(), "cannot get nodes") {
		t.Errorf("got %v", err)
	}
}

func TestDeletingAPodThatWasReplacedIsNoError(t *testing.T) {
	for code, fails := range map[int]bool{200: false, 404: false, 409: false, 403: true, 500: true} {
		err := answering(t, code, fmt.Sprintf(`{"code":%d}`, code)).Delete(t.Context(), "default", "p", "uid")
		if (err != nil) != fails {
			t.Errorf("status %d: got %v", code, err)
		}
	}
}
