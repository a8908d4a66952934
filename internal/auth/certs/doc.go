// Package certs reads, checks and issues the certificates of a cluster.
//
// A node finds three files in its directory of certificates (--certs-dir), all in PEM:
//
//	ca.crt    the authorities whose certificates the node accepts; during a change of the authority there are two
//	node.crt  the node's own certificate, followed by intermediate ones if there are any
//	node.key  its private key
//
// Only other nodes require that an authority in ca.crt has issued node.crt. Towards clients the two
// are independent (Use).
//
// A Store reads them, and again when they change. Every handshake uses the Store's current
// certificates, so a replaced certificate needs no restart.
//
// A node's certificate has the node's id as a URI name (nodeURI). Peers are known by it, regardless
// of their addresses. A client's certificate has no such name and so opens no connection between
// nodes, although the same authority has issued it.
package certs
