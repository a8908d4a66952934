package clients

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/sim/checks"
)

// guest is a client whose permissions change. It tries both allowed and forbidden requests, on
// connections that last for a while.
type guest struct {
	*Client
	user   *checks.User
	conn   *Conn
	tunnel bool // the connection is in proxy mode
	writes checks.Sender
}

// Tunnel is the name of a listener in proxy mode.
const Tunnel = "TUNNEL"

// guestGroup is the group whose offsets guests ask for.
const guestGroup = "guests"

func (w *Load) newGuest(u *checks.User) {
	g := &guest{user: u}
	g.Client = w.NewClient(func(*Client) { g.run() })
}

func (g *guest) run() {
	w := g.w
	for !w.Ending {
		switch {
		case g.conn == nil || g.conn.broken || g.Rand.IntN(30) == 0:
			g.hangUp()
			g.connect(w.Members[g.Rand.IntN(len(w.Members))].ID, g.Rand.IntN(2) == 0)
		default:
			g.try(w.Model.Partitions[g.Rand.IntN(len(w.Model.Partitions))], g.Rand.IntN(4))
		}
		g.Sleep(g.Between(ms, 100*ms))
	}
	g.hangUp()
}

func (g *guest) hangUp() {
	if g.conn != nil {
		g.conn.Close()
		g.conn = nil
	}
}

// connect connects to a node, with the user's certificate or password.
func (g *guest) connect(node int32, tunnel bool) {
	w, u := g.w, g.user
	as := auth.Connection{Listener: "PLAINTEXT", Certificate: u.Name}
	if g.tunnel = tunnel; tunnel {
		as.Listener = Tunnel
	}
	if u.Password != nil {
		as.Protocol, as.Certificate = config.SASLPlaintext, ""
	}
	if g.conn = g.dialAs(node, as); g.conn == nil || u.Password == nil {
		return
	}
	sent, where := w.Clock.Now(), g.where()
	refused, err := g.conn.logIn(u)
	if err == nil || refused {
		w.Access.CheckLogin(u, sent, refused, where)
	}
	if err != nil {
		g.hangUp()
		return
	}
	g.conn.turnedAway = func(sent time.Time, _ error) { w.Access.CheckLogin(u, sent, true, where) }
}

// where names the connection in the report of a violation.
func (g *guest) where() string {
	s := "node " + string('0'+rune(g.conn.p.Node.ID))
	if g.tunnel {
		s += " in one-address mode"
	}
	return s
}

// The things that a guest tries.
const (
	tryWrite = iota
	tryRead
	tryList
	tryGroup
)

// try makes a request, and checks whether it is rightly served or refused. It returns whether it
// was refused, and whether there was an answer.
func (g *guest) try(part *checks.Partition, what int) (refused, answered bool) {
	w, k, sent, where := g.w, g.conn, g.w.Clock.Now(), g.where()
	if !w.Created[part.TopicIndex] {
		return false, false
	}
	checkCode := func(op auth.Operation, kind auth.ResourceType, name string, code int16) {
		answered = true
		refused = code == kerr.TopicAuthorizationFailed.Code || code == kerr.GroupAuthorizationFailed.Code
		w.Access.CheckAuthorization(g.user, op, kind, name, sent, refused, where)
	}
	if what == tryWrite && part.Compacted != nil {
		// The checks identify batches of compacted partitions by sequence number, and this client's batches have none.
		what = tryRead
	}
	if what == tryWrite {
		g.writes.Partition, g.writes.ID = part, -1
		b := w.Model.NewBatch(&g.writes, g.Rand, int32(1+g.Rand.IntN(3)), 20+g.Rand.IntN(100))
		k.await(w.sendBatch(k, b, func(code int16) { checkCode(auth.Write, auth.Topic, part.Topic, code) }), w.Workload.Patience)
		b.Bytes = nil
		return refused, answered
	}
	var req kmsg.Request
	var hear func(kmsg.Response)
	switch what {
	case tryRead:
		f := kmsg.NewPtrFetchRequest()
		f.SetVersion(12)
		f.MaxWaitMillis, f.MinBytes, f.MaxBytes, f.SessionEpoch = int32(g.Rand.IntN(500)), 1, 1<<10, -1
		fetchPart(f, part.Topic, part.Index, part.AckedEnd, 1<<10)
		req, hear = f, func(resp kmsg.Response) {
			checkCode(auth.Read, auth.Topic, part.Topic, resp.(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode)
		}
	case tryList:
		l := kmsg.NewPtrListOffsetsRequest()
		l.SetVersion(7)
		t, p := kmsg.NewListOffsetsRequestTopic(), kmsg.NewListOffsetsRequestTopicPartition()
		t.Topic, p.Partition, p.CurrentLeaderEpoch, p.Timestamp = part.Topic, part.Index, -1, -1
		t.Partitions = append(t.Partitions, p)
		l.Topics = append(l.Topics, t)
		req, hear = l, func(resp kmsg.Response) {
			checkCode(auth.Describe, auth.Topic, part.Topic, resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode)
		}
	default:
		o := kmsg.NewPtrOffsetFetchRequest()
		o.SetVersion(7)
		o.Group = guestGroup
		req, hear = o, func(resp kmsg.Response) {
			checkCode(auth.Describe, auth.Group, guestGroup, resp.(*kmsg.OffsetFetchResponse).ErrorCode)
		}
	}
	_, _ = k.Ask(req, hear) // without an answer there is nothing to check
	return refused, answered
}
