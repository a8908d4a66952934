package clients

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/schema/catalog"
	"github.com/chronik-go/chronik/internal/schema/registry"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// SchemaLoad registers, reads and deletes schemas on all nodes. It checks that an id means one schema forever, that a
// schema keeps its id and version, and that every node finds every id that a registration has returned.
type SchemaLoad struct {
	w       *Load
	texts   map[string]string // each schema's text, by the URL path of its id
	kept    []catalog.Version // the registered versions that are never deleted
	running int
}

// NewSchemaLoad starts the clients. They end after the cluster is healed.
func NewSchemaLoad(w *Load) *SchemaLoad {
	l := &SchemaLoad{w: w, texts: map[string]string{}, running: 3}
	for i := range l.running {
		w.NewClient(func(c *Client) {
			for n := 0; !w.Healed; n++ {
				l.step(c, fmt.Sprint("passing", i, "-", n))
				c.Sleep(c.Between(50*ms, 500*ms))
			}
			for j := i; j < len(l.kept); j += 3 {
				for !l.find(c, l.kept[j]) {
					c.Sleep(50 * ms)
				}
			}
			l.running--
		})
	}
	return l
}

// Finish waits until all schemas were found once more.
func (l *SchemaLoad) Finish() {
	if w := l.w; w.Failed == nil && !w.Run(w.Bound(time.Minute), func() bool { return l.running == 0 }) {
		w.Fail("the schema registry does not answer after the faults have ended")
	}
}

// ask sends a request to any node. ok is false if the node has not responded in time. All requests are
// valid, so none may be rejected.
func (l *SchemaLoad) ask(c *Client, req registry.Request) (v catalog.Version, ok bool) {
	const patience = 2 * time.Second
	n := engine.Pick(c.Rand, l.w.Members...)
	if !n.Up() || !n.Process.Registered {
		return v, false
	}
	p, status, waiting := n.Process, 0, true
	var body []byte
	p.Callback(func() {
		l.w.Spawn(p, func() {
			ctx, cancel := clock.WithTimeout(context.Background(), p.Clock(), patience)
			defer cancel()
			if s, b := p.Core.Registry.Serve(ctx, req, registry.Permissions{}); waiting && !p.Dead {
				status, body = s, b
				c.Wake()
			}
		})
	})
	c.Wait(patience)
	if waiting = false; status/100 == 4 {
		l.w.Fail("node %d answers %s %s?%s with %s", n.ID, req.Method, req.Path, req.Query, body)
	}
	_ = json.Unmarshal(body, &v) // a deletion answers with numbers
	return v, status == 200
}

func pathOfID(v catalog.Version) string {
	return fmt.Sprintf("/contexts/%s/schemas/ids/%d", map[string]string{"": ".", ":.c:": ".c"}[catalog.ContextOf(v.Subject)], v.ID)
}

// step registers a schema. It is either a shared schema, which other clients may register too, or a unique schema, which
// step then deletes permanently.
func (l *SchemaLoad) step(c *Client, unique string) {
	subject, mark, passing := engine.Pick(c.Rand, "a", "b", ":.c:a"), fmt.Sprint(len(l.kept)/3), c.Rand.IntN(4) == 0
	if passing {
		subject, mark = unique, unique
	}
	text, path := fmt.Sprintf(`{"type":"int","mark":%q}`, mark), "/subjects/"+subject
	v, ok := l.ask(c, registry.Request{Method: "POST", Path: path + "/versions", Body: fmt.Appendf(nil, `{"schema":%q}`, text)})
	if !ok {
		return
	}
	if before, given := l.texts[pathOfID(v)]; given && before != text {
		l.w.Fail("%s was given to %s, and now to %s", pathOfID(v), before, text)
	}
	l.texts[pathOfID(v)] = text
	l.w.Counts["schemas registered"]++
	if passing {
		if _, ok := l.ask(c, registry.Request{Method: "DELETE", Path: path}); ok {
			l.ask(c, registry.Request{Method: "DELETE", Path: path, Query: "permanent=true"})
		}
		return
	}
	for _, o := range l.kept {
		if same := o.Text == text; o.Subject == subject && (same != (o.Version == v.Version) || same != (o.ID == v.ID)) {
			l.w.Fail("the registry has answered both %s and %s", catalog.Marshal(o), catalog.Marshal(v))
		}
	}
	l.kept = append(l.kept, v)
	l.find(c, v)
}

// find asks for an id, with a query that no node has in its cache.
func (l *SchemaLoad) find(c *Client, v catalog.Version) bool {
	got, ok := l.ask(c, registry.Request{Method: "GET", Path: pathOfID(v), Query: fmt.Sprint("n=", c.Rand.Uint32())})
	if want := l.texts[pathOfID(v)]; ok && got.Text != want {
		l.w.Fail("%s is %s, and not %s", pathOfID(v), got.Text, want)
	}
	return ok
}
