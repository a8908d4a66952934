package gateway

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/spool"
)

// smallGateway returns a gateway with the least memory, and without a broker.
func smallGateway(t testing.TB) *Gateway {
	g := &Gateway{budget: newBudget(256*mib, nil), running: t.Context()}
	g.stay.Store(&g.running)
	return g
}

// admitted returns a user's request for the path of records, as its route gets it.
func admitted(t testing.TB, g *Gateway, user, method string) *exchange {
	x := &exchange{g: g, r: httptest.NewRequest(method, "/topics/t/records", nil), ctx: t.Context(), conn: new(Conn), query: url.Values{}}
	if err := x.findRoute(); err != nil {
		t.Fatal(err)
	}
	x.enterBudget(Client{Connection: auth.Connection{User: user}})
	return x
}

func TestOneClientLeavesStreamsToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := smallGateway(t)
		for range 2 { // The second round finds the places of the first free again.
			ctx, leave := context.WithCancel(t.Context())
			for _, c := range []struct {
				user string
				open int64
			}{{"ann", 1024}, {"bob", 1280}, {"cy", 1280 + fewWaiting}} {
				for range 1100 {
					x := admitted(t, g, c.user, "GET")
					go func() { _ = x.waiting(func() error { <-ctx.Done(); return nil }) }()
				}
				synctest.Wait()
				if open := g.waiting.count(); open != c.open {
					t.Errorf("after %s, %d streams are open, want %d", c.user, open, c.open)
				}
			}
			leave()
			synctest.Wait()
		}
		if perAddress := g.MaxConnections() * 3 / 4; perAddress <= 1280+1280/waitingReserveDivisor {
			t.Errorf("streams can take all %d connections of a proxy", perAddress)
		}
	})
}

// slowSender is a connection with a read deadline, over which a body takes some time to arrive.
type slowSender struct {
	http.ResponseWriter
	body     *strings.Reader
	perByte  time.Duration
	deadline time.Time
}

func (s *slowSender) Close() error { return nil }

func (s *slowSender) SetReadDeadline(t time.Time) error {
	s.deadline = t
	return nil
}

func (s *slowSender) Read(b []byte) (int, error) {
	n, err := s.body.Read(b[:min(len(b), 64<<10)])
	time.Sleep(min(time.Duration(n)*s.perByte, time.Until(s.deadline)))
	if !time.Now().Before(s.deadline) {
		return 0, os.ErrDeadlineExceeded
	}
	return n, err
}

func TestAnUploadOutlastsASlowOne(t *testing.T) {
	body := strings.Repeat("x", 7*mib)
	for _, c := range []struct {
		name   string
		length int64
		other  time.Duration
	}{{"stalled", 7 * mib, time.Hour}, {"chunked", -1, 40 * time.Second}} {
		synctest.Test(t, func(t *testing.T) {
			g := smallGateway(t)
			upload := func(user string, length int64, takes time.Duration) {
				x := admitted(t, g, user, "POST")
				defer x.releaseMemory()
				from := &slowSender{body: strings.NewReader(body), perByte: takes / time.Duration(len(body))}
				x.w, x.r.Body, x.r.ContentLength = from, from, length
				if _, err := x.body(); (err == nil) != (takes < bodyTimeout) {
					t.Errorf("%s: an upload of %v: %d %v", c.name, takes, statusOf(err), err)
				}
			}
			go upload("ann", 7*mib, c.other)
			synctest.Wait()
			upload("bob", c.length, 55*time.Second)
			time.Sleep(bodyTimeout)
		})
	}
}

func TestStreamsGrowWithTheConnections(t *testing.T) {
	g := &Gateway{cfg: Config{Connections: 32_768}, budget: newBudget(32<<30, nil)}
	if all, perClient := waitingLimits(g.MaxConnections()); all != 8*1280 || perClient != 8*1024 {
		t.Errorf("%d connections allow %d streams, and %d for one client", g.MaxConnections(), all, perClient)
	}
}

// withSpool gives a gateway a spool.
func withSpool(t *testing.T, g *Gateway) *Gateway {
	g.cfg.Spool = spool.New(spool.Config{Dir: t.TempDir(), MaxBytes: 1 << 30, CheckDisk: func(int64) error { return nil }})
	return g
}

// pausedReader is a connection whose client reads nothing until resume is closed.
type pausedReader struct {
	*httptest.ResponseRecorder
	resume chan struct{}
}

func (r pausedReader) Write(b []byte) (int, error) {
	<-r.resume
	return r.ResponseRecorder.Write(b)
}

func TestSlowReadersHoldHalfOfTheirPoolAtMost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := withSpool(t, smallGateway(t))
		resume := make(chan struct{})
		defer close(resume)

		for i := range 20 {
			page := strings.Repeat(string(rune('a'+i)), mib+i)
			client := pausedReader{httptest.NewRecorder(), resume}
			x := admitted(t, g, fmt.Sprint("reader", i), "GET")
			x.w = client
			if !x.transferMemory.tryCover(len(page)) {
				t.Fatalf("reader %d has to wait", i)
			}

			go func() {
				if err := x.send([]byte(page)); err != nil || client.Body.String() != page {
					t.Errorf("reader %d got %d bytes, or wrong ones: %v", i, client.Body.Len(), err)
				}
			}()
			synctest.Wait()
		}
		if pages := g.budget.pages; pages.inUse() > pages.limit/2 {
			t.Errorf("they hold %d of %d bytes", pages.inUse(), pages.limit)
		}
	})
}

func TestSlowUploadsDelayNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := withSpool(t, smallGateway(t))
		upload := func(user string, takes time.Duration) {
			body := strings.Repeat(user[len(user)-1:], mib)
			from := &slowSender{body: strings.NewReader(body), perByte: takes / mib}
			x := admitted(t, g, user, "POST")
			defer x.releaseMemory()
			x.w = from
			x.r.Body = from
			x.r.ContentLength = mib

			if got, err := x.body(); err != nil || string(got) != body {
				t.Errorf("%s: %d bytes, or wrong ones: %v", user, len(got), err)
			}
		}
		for i := range 20 {
			go upload(fmt.Sprint("slow", i), 30*time.Second)
		}
		synctest.Wait()

		began := time.Now()
		upload("quick", 0)
		if waited := time.Since(began); waited > 0 {
			t.Errorf("the quick upload has waited for %v", waited)
		}
		time.Sleep(bodyTimeout)
	})
}
