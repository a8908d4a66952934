package httpserver

import (
	"net"
	"net/http"
	"sync"

	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/gateway"
)

// gatewayHandler gives each connection its gateway.Conn, and identifies its clients.
type gatewayHandler struct {
	*apiListener
	gateway *gateway.Gateway
	conns   sync.Map // *gateway.Conn by net.Conn
}

// StartGateway serves records and jobs until Close.
func StartGateway(cfg APIConfig, g *gateway.Gateway) (*Server, error) {
	d, err := listenAPI(cfg, config.HTTPPort, "HTTP gateway", g.MaxConnections(), waits.HTTPConnections)
	if err != nil {
		return nil, err
	}
	h := &gatewayHandler{apiListener: d, gateway: g}
	d.server.connState = h.follow
	return serve(d.server, d.ln, d.guard, h), nil
}

// follow creates a gateway.Conn when an HTTP connection opens, and closes it when the connection ends.
func (h *gatewayHandler) follow(c net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		h.conns.Store(c, new(gateway.Conn))
	case http.StateClosed:
		conn, _ := h.conns.LoadAndDelete(c)
		conn.(*gateway.Conn).Close()
	}
}

// ServeHTTP implements http.Handler.
func (h *gatewayHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if h.ln.Open() > h.gateway.MaxConnections()/2 { // Idle connections must not keep new clients out.
		w.Header().Set("Connection", "close")
	}
	if h.serveCORS(w, r) {
		return
	}
	conn, _ := h.conns.Load(connOf(r))
	h.gateway.Serve(w, r, conn.(*gateway.Conn), func() (gateway.Client, error) {
		v, _, err := h.admit(r)
		if err != nil {
			said := refusalOf(err)
			said.challenge(w)
			return gateway.Client{}, gateway.Refuse(said.status, "%s", said.text)
		}
		return gateway.Client{Connection: v.Connection, Entered: v.Entered}, nil
	})
}
