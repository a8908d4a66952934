package bystanders

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"
)

func gatewayPool(r *rig)  { oversizedPool(r, strings.TrimPrefix(r.gateway, "http://"), 1700) }
func registryPool(r *rig) { oversizedPool(r, r.cluster.Node(1).Registry, 900) }

func newGatewayClients(r *rig) round  { return newConnections(r.gateway) }
func newRegistryClients(r *rig) round { return newConnections("http://" + r.cluster.Node(1).Registry) }

// oversizedPool adds a proxy that opens more connections in advance than one address may have, and renews them. Leaked
// connections can't fill these ports, because beyond half of the limit the node closes each after its response.
func oversizedPool(r *rig, address string, size int) {
	r.crowd.add(1, func(m *member) error {
		return m.loop(func() error {
			for range size {
				conn, err := m.link(0).dial(m.ctx, "tcp", address)
				if err != nil {
					return err
				}
				defer conn.Close()
			}

			time.Sleep(3 * time.Second)
			return nil
		})
	})
}

// newConnections is a bystander that connects for each request.
func newConnections(url string) round {
	return func(ctx context.Context) error {
		client := httpClient(link{})
		defer client.CloseIdleConnections()

		return visit(ctx, client, url)
	}
}

// visit reads the response to a GET request, whatever its status is.
func visit(ctx context.Context, client *http.Client, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	_, err = io.Copy(io.Discard, resp.Body)
	return err
}
