//go:build linux

package main

import (
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync"

	"golang.org/x/net/dns/dnsmessage"
)

func resolvConf(namespace string) []byte {
	return fmt.Appendf(nil, "nameserver %s\nsearch %s.svc.cluster.local svc.cluster.local\n", gateway, namespace)
}

// nameServer answers for Services and their pods, as the controller manager lists them.
type nameServer struct {
	api *apiClient

	mu    sync.Mutex
	hosts map[string][]netip.Addr
}

func (n *nameServer) refresh() error {
	var services struct{ Items []struct{ Metadata metadata } }
	var slices struct {
		Items []struct {
			Metadata  metadata
			Endpoints []struct {
				Hostname   string
				Addresses  []netip.Addr
				Conditions struct{ Ready bool }
			}
		}
	}
	if err := errors.Join(n.api.get("/api/v1/services?resourceVersion=0", &services),
		n.api.get("/apis/discovery.k8s.io/v1/endpointslices?resourceVersion=0", &slices)); err != nil {
		return err
	}
	fullName := func(service, namespace string) string { return service + "." + namespace + ".svc.cluster.local." }
	hosts := map[string][]netip.Addr{}
	for _, s := range slices.Items {
		service := fullName(s.Metadata.Labels["kubernetes.io/service-name"], s.Metadata.Namespace)
		for _, e := range s.Endpoints {
			if e.Conditions.Ready {
				hosts[service] = append(hosts[service], e.Addresses...)
				hosts[e.Hostname+"."+service] = e.Addresses
			}
		}
	}
	for _, s := range services.Items {
		if host := s.Metadata.Annotations["external-dns.alpha.kubernetes.io/hostname"]; host != "" {
			hosts[host+"."] = hosts[fullName(s.Metadata.Name, s.Metadata.Namespace)]
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hosts = hosts
	return nil
}

func (n *nameServer) serve() error {
	conn, err := net.ListenPacket("udp", gateway+":53")
	if err != nil {
		return err
	}
	packet := make([]byte, 1500)
	for {
		size, from, err := conn.ReadFrom(packet)
		if err != nil {
			return err
		}
		var query dnsmessage.Message
		if query.Unpack(packet[:size]) != nil || len(query.Questions) != 1 {
			continue
		}
		reply, err := n.answer(query).Pack()
		if err == nil {
			_, err = conn.WriteTo(reply, from)
		}
		if err != nil {
			log.Print(err)
		}
	}
}

// answer picks one address at random, as a load balancer would.
func (n *nameServer) answer(query dnsmessage.Message) *dnsmessage.Message {
	n.mu.Lock()
	defer n.mu.Unlock()
	q := query.Questions[0]
	reply := &dnsmessage.Message{Header: dnsmessage.Header{ID: query.ID, Response: true, Authoritative: true}, Questions: query.Questions}
	switch addresses := n.hosts[strings.ToLower(q.Name.String())]; {
	case len(addresses) == 0:
		reply.RCode = dnsmessage.RCodeNameError
	case q.Type == dnsmessage.TypeA:
		reply.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
			Body:   &dnsmessage.AResource{A: addresses[rand.N(len(addresses))].As4()},
		}}
	}
	return reply
}
