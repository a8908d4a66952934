package console

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// browser is a Chromium without a window, driven by the Chrome DevTools Protocol over two pipes.
type browser struct {
	out io.Writer
	end func()

	mu      sync.Mutex
	last    int
	answers map[int]chan message
	done    error // why it has ended
	// seen has the events of the pages.
	seen []message
}

type message struct {
	ID      int             `json:"id,omitempty"`
	Method  string          `json:"method,omitempty"`
	Params  json.RawMessage `json:"params,omitempty"`
	Session string          `json:"sessionId,omitempty"`
	Result  json.RawMessage `json:"result,omitempty"`
	Error   *struct {
		Message string `json:"message"`
	} `json:"error,omitempty"`
}

// chromium returns the path of the browser, empty if there is none.
func chromium() string {
	for _, name := range []string{os.Getenv("CHRONIK_CHROMIUM"), "chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); name != "" && err == nil {
			return path
		}
	}
	return ""
}

// shared is the browser of all tests, nil until one needs it.
var shared *browser

func TestMain(m *testing.M) {
	code := m.Run()
	if shared != nil {
		shared.end()
	}
	os.Exit(code)
}

// startBrowser returns the browser. Each tab of it has cookies of its own.
func startBrowser(t *testing.T) *browser {
	t.Helper()
	if shared != nil {
		return shared
	}
	path := chromium()
	if path == "" {
		t.Fatal("there is no Chromium: install it (Debian: apt-get install chromium), or name it in CHRONIK_CHROMIUM")
	}
	dir, err := os.MkdirTemp("", "chromium")
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"--headless", "--remote-debugging-pipe", "--user-data-dir=" + dir, "--no-first-run",
		"--disable-gpu", "--disable-quic", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--disable-extensions", "--disable-dev-shm-usage",
		"--hide-scrollbars", "--force-color-profile=srgb", "--lang=en-GB", "about:blank"}
	if os.Geteuid() == 0 {
		args = append([]string{"--no-sandbox"}, args...) // Chromium does not start as root otherwise
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*bound)
	cmd := exec.CommandContext(ctx, path, args...)
	theirIn, ourOut, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	ourIn, theirOut, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	cmd.ExtraFiles = []*os.File{theirIn, theirOut} // 3 and 4
	cmd.Env = append(os.Environ(), "TZ=UTC")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	theirIn.Close()
	theirOut.Close()
	b := &browser{out: ourOut, answers: map[int]chan message{}}
	var reader sync.WaitGroup
	reader.Go(func() { b.read(ourIn) })
	b.end = func() {
		_ = b.call("", "Browser.close", obj{}, nil) // with its other processes, which write to dir
		_ = cmd.Wait()
		cancel()
		_ = os.RemoveAll(dir)
		ourOut.Close()
		ourIn.Close()
		reader.Wait()
	}
	shared = b
	return b
}

func (b *browser) read(from io.Reader) {
	r := bufio.NewReaderSize(from, 1<<20)
	for {
		raw, err := r.ReadBytes(0)
		var m message
		if err == nil {
			err = json.Unmarshal(raw[:len(raw)-1], &m)
		}
		b.mu.Lock()
		if err != nil {
			b.done = fmt.Errorf("the browser has ended: %w", err)
			for _, c := range b.answers {
				close(c)
			}
			b.answers = nil
			b.mu.Unlock()
			return
		}
		if c := b.answers[m.ID]; c != nil {
			delete(b.answers, m.ID)
			c <- m
		} else if m.Method != "" {
			b.seen = append(b.seen, m)
		}
		b.mu.Unlock()
	}
}

// call asks the browser, and decodes the result into out if that is not nil.
func (b *browser) call(session, method string, params, out any) error {
	raw, err := json.Marshal(params)
	if err != nil {
		return err
	}
	answer := make(chan message, 1)
	b.mu.Lock()
	if b.done != nil {
		defer b.mu.Unlock()
		return b.done
	}
	b.last++
	b.answers[b.last] = answer
	line, err := json.Marshal(message{ID: b.last, Method: method, Params: raw, Session: session})
	if err == nil {
		_, err = b.out.Write(append(line, 0))
	}
	b.mu.Unlock()
	if err != nil {
		return err
	}
	select {
	case m, ok := <-answer:
		switch {
		case !ok:
			return errors.New("the browser has ended")
		case m.Error != nil:
			return fmt.Errorf("%s: %s", method, m.Error.Message)
		case out != nil:
			return json.Unmarshal(m.Result, out)
		}
		return nil
	case <-time.After(bound):
		return fmt.Errorf("%s: no answer within %v", method, bound)
	}
}

// tab is a page of the browser, with cookies of its own.
type tab struct {
	*browser
	session string
}

// bound is how long a page or the browser may take on a busy machine.
const bound = time.Minute

type obj = map[string]any

// tab opens an empty page of a width in pixels.
func (b *browser) tab(t *testing.T, width int, dark, script bool) *tab {
	t.Helper()
	p := &tab{browser: b}
	var context struct{ BrowserContextID string }
	var target struct{ TargetID string }
	var attached struct{ SessionID string }
	p.must(t, b.call("", "Target.createBrowserContext", obj{}, &context))
	t.Cleanup(func() {
		_ = b.call("", "Target.disposeBrowserContext", obj{"browserContextId": context.BrowserContextID}, nil)
	})
	p.must(t, b.call("", "Target.createTarget", obj{"url": "about:blank", "browserContextId": context.BrowserContextID}, &target))
	p.must(t, b.call("", "Target.attachToTarget", obj{"targetId": target.TargetID, "flatten": true}, &attached))
	p.session = attached.SessionID
	scheme := "light"
	if dark {
		scheme = "dark"
	}
	for _, c := range []struct {
		method string
		params obj
	}{
		{"Page.enable", obj{}}, {"Runtime.enable", obj{}}, {"Log.enable", obj{}},
		{"Emulation.setDeviceMetricsOverride", obj{"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 640}},
		{"Emulation.setEmulatedMedia", obj{"features": []obj{{"name": "prefers-color-scheme", "value": scheme}}}},
		{"Emulation.setScriptExecutionDisabled", obj{"value": !script}},
	} {
		p.must(t, b.call(p.session, c.method, c.params, nil))
	}
	return p
}

func (p *tab) must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// open goes to a page, and waits until it is there.
func (p *tab) open(t *testing.T, url string) {
	t.Helper()
	p.must(t, p.call(p.session, "Page.navigate", obj{"url": url}, nil))
	p.until(t, `document.readyState === "complete" && location.href !== "about:blank"`)
}

// eval returns the value of an expression of JavaScript, which may be a promise.
func (p *tab) eval(t *testing.T, expression string) any {
	t.Helper()
	v, err := p.try(expression)
	p.must(t, err)
	return v
}

func (p *tab) try(expression string) (any, error) {
	var out struct {
		Result           struct{ Value any }
		ExceptionDetails *struct {
			Text      string
			Exception struct{ Description string }
		}
	}
	err := p.call(p.session, "Runtime.evaluate", obj{"expression": expression, "returnByValue": true, "awaitPromise": true, "userGesture": true}, &out)
	if err == nil && out.ExceptionDetails != nil {
		err = fmt.Errorf("%s: %s %s", expression, out.ExceptionDetails.Text, out.ExceptionDetails.Exception.Description)
	}
	return out.Result.Value, err
}

// until waits for a condition of JavaScript. A page that is being replaced can't answer, and is
// asked again.
func (p *tab) until(t *testing.T, condition string) {
	t.Helper()
	err := poll.Every(20*time.Millisecond).For(bound).Retry(context.Background(), func() error {
		if v, err := p.try(condition); err != nil || v != true {
			return fmt.Errorf("%s (%v)", condition, err)
		}
		return nil
	})
	if err != nil {
		text, _ := p.try("document.body.innerText")
		t.Fatalf("%v\n%v", err, text)
	}
}

// keys types a text, and then presses keys such as Tab, Enter and Escape.
func (p *tab) keys(t *testing.T, text string, then ...string) {
	t.Helper()
	p.until(t, `document.readyState === "complete"`) // a page shows its text before its script listens
	if text != "" {
		p.must(t, p.call(p.session, "Input.insertText", obj{"text": text}, nil))
	}
	codes := map[string]int{"Tab": 9, "Enter": 13, "Escape": 27, "/": 191, " ": 32}
	for _, k := range then {
		down := obj{"type": "keyDown", "key": k, "windowsVirtualKeyCode": codes[k]}
		if k == "Enter" {
			down["text"] = "\r"
		} else if len(k) == 1 {
			down["text"] = k
		}
		p.must(t, p.call(p.session, "Input.dispatchKeyEvent", down, nil))
		p.must(t, p.call(p.session, "Input.dispatchKeyEvent", obj{"type": "keyUp", "key": k, "windowsVirtualKeyCode": codes[k]}, nil))
	}
}

// picture writes the upper part of what the page shows to a PNG file.
func (p *tab) picture(t *testing.T, path string, width, height int) {
	t.Helper()
	var out struct{ Data string }
	p.must(t, p.call(p.session, "Page.captureScreenshot", obj{"format": "png", "clip": obj{"x": 0, "y": 0, "width": width, "height": height, "scale": 1}}, &out))
	b, err := base64.StdEncoding.DecodeString(out.Data)
	p.must(t, err)
	p.must(t, os.WriteFile(path, b, 0o644))
}

// complaints returns what the browser has logged as an error: scripts that fail, and what the
// content security policy has forbidden.
func (p *tab) complaints() (out []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.seen {
		if m.Session != p.session {
			continue
		}
		var e struct {
			Entry            struct{ Source, Level, Text, URL string }
			ExceptionDetails struct {
				Text      string
				Exception struct{ Description string }
			}
		}
		_ = json.Unmarshal(m.Params, &e)
		switch {
		case m.Method == "Runtime.exceptionThrown":
			out = append(out, e.ExceptionDetails.Text+" "+e.ExceptionDetails.Exception.Description)
		case m.Method == "Log.entryAdded" && e.Entry.Level == "error" && e.Entry.Source != "network":
			out = append(out, e.Entry.Text+" "+e.Entry.URL)
		}
	}
	return out
}

// clickUntil clicks an element with the pointer until a condition holds. The browser drops clicks
// on a page that it has not painted yet.
func (p *tab) clickUntil(t *testing.T, selector, condition string) {
	t.Helper()
	pause := 250 * time.Millisecond
	for end := time.Now().Add(bound); time.Now().Before(end); <-time.After(pause) {
		pause += pause / 2 // a click on a link cancels the loading that the last one began
		if done, _ := p.try(condition); done == true {
			return
		}
		found, _ := p.try(fmt.Sprintf(`((r) => [r.x + 4, r.y + r.height / 2])(document.querySelector(%q).getClientRects()[0])`, selector))
		if at, ok := found.([]any); ok {
			for _, kind := range []string{"mousePressed", "mouseReleased"} { // it fails while the page is replaced
				_ = p.call(p.session, "Input.dispatchMouseEvent", obj{"type": kind, "x": at[0], "y": at[1], "button": "left", "clickCount": 1}, nil)
			}
		}
	}
	p.until(t, condition)
}
