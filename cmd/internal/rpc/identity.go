package rpc

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"math/big"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rollcall/cmd/internal/config/key"
)

// Identity holds the TLS credentials with which a node proves that it has the cluster key and verifies that its peers
// do. During a key rotation it holds two keys. It presents the certificate that the peer can verify, and accepts
// certificates of either key.
type Identity struct {
	cluster, node string
	held          atomic.Pointer[authorities]
}

// authorities is a set of certificate authorities, one for each key that the node holds. The set never changes.
type authorities struct {
	list []*authority
	pool *x509.CertPool
	// lacksNext is true once this node has called a server that holds a later key.
	lacksNext atomic.Bool
}

// NewIdentity derives a certificate authority from each key in r.
func NewIdentity(r key.Ring, cluster, node string) (*Identity, error) {
	i := &Identity{cluster: cluster, node: node}
	return i, i.Use(r)
}

// Use replaces the keys. From then on the server rejects peers that authenticated with a removed key, even on open
// connections. Call Sender.Reconnect to close the outbound connections.
func (i *Identity) Use(r key.Ring) error {
	next := &authorities{pool: x509.NewCertPool()}
	for _, k := range r {
		if next.find(k.ID()) != nil {
			continue
		}
		a := i.held.Load().find(k.ID())
		if a == nil {
			var err error
			if a, err = newAuthority(k, i.cluster, i.node); err != nil {
				return err
			}
		}
		next.list = append(next.list, a)
		next.pool.AddCert(a.root)
	}
	i.held.Store(next)
	return nil
}

// LacksNextKey reports whether this node has missed the start of a rotation, because a peer holds a later key.
func (i *Identity) LacksNextKey() bool { return i.held.Load().lacksNext.Load() }

// find returns the authority for a key, or nil.
func (as *authorities) find(id key.ID) *authority {
	if as == nil {
		return nil
	}
	if n := slices.IndexFunc(as.list, func(a *authority) bool { return a.id == id }); n >= 0 {
		return as.list[n]
	}
	return nil
}

// serverName returns the TLS server name (SNI) with which a client requests a certificate for one of its keys.
func (as *authorities) serverName() string {
	ids := make([]string, len(as.list))
	for n, a := range as.list {
		ids[n] = a.id.String()
	}
	return strings.Join(ids, "-") + "." + serverDomain
}

// forServerName returns the first authority that the client listed in the server name and that this node holds.
func (as *authorities) forServerName(name string) (*authority, error) {
	ids, _ := strings.CutSuffix(name, "."+serverDomain)
	for id := range strings.SplitSeq(ids, "-") {
		for _, a := range as.list {
			if a.id.String() == id {
				return a, nil
			}
		}
	}
	if ids == "" {
		return nil, errors.New("the client named no cluster key, so it is not a rollcalld")
	}
	return nil, fmt.Errorf("the client has none of the cluster's keys; its key IDs are %.80q", ids)
}

// acceptable returns the first authority of this node that is among the subjects that the server trusts.
func (as *authorities) acceptable(subjects [][]byte) (*authority, error) {
	for _, a := range as.list {
		if slices.ContainsFunc(subjects, func(s []byte) bool { return bytes.Equal(s, a.root.RawSubject) }) {
			return a, nil
		}
	}
	return nil, errors.New("the server has none of this node's cluster keys")
}

// serverTLSIf returns a server configuration that calls admit for each client that names one of the cluster's keys,
// before any cryptography. An error from admit ends the handshake.
func (i *Identity) serverTLSIf(admit func(*tls.ClientHelloInfo) error) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			h := i.held.Load()
			a, err := h.forServerName(hello.ServerName)
			if err != nil {
				return nil, err
			}
			if err := admit(hello); err != nil {
				return nil, err
			}
			c, err := a.certificate()
			if err != nil {
				return nil, err
			}
			return &tls.Config{
				MinVersion:             tls.VersionTLS13,
				ClientAuth:             tls.RequireAndVerifyClientCert,
				ClientCAs:              h.pool,
				Certificates:           []tls.Certificate{*c},
				NextProtos:             []string{"http/1.1"},
				SessionTicketsDisabled: true,
			}, nil
		},
	}
}

func (i *Identity) clientTLS() *tls.Config {
	h := i.held.Load()
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		RootCAs:    h.pool,
		ServerName: h.serverName(),
		GetClientCertificate: func(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			a, err := h.acceptable(asked.AcceptableCAs)
			if err != nil {
				return nil, err
			}
			// A server lists its keys in the order of its file.
			if _, err := h.acceptable(asked.AcceptableCAs[len(asked.AcceptableCAs)-1:]); err != nil {
				h.lacksNext.Store(true)
			}
			return a.certificate()
		},
		NextProtos: []string{"http/1.1"},
	}
}

// peerName returns the name of the node at the other end of a verified connection. It fails if the peer's key has been
// retired since the handshake.
func (i *Identity) peerName(state *tls.ConnectionState) (string, error) {
	if state == nil || len(state.VerifiedChains) == 0 || len(state.VerifiedChains[0]) == 0 {
		return "", errors.New("the peer presented no certificate of this cluster")
	}
	chain := state.VerifiedChains[0]
	for _, a := range i.held.Load().list {
		if a.root.Equal(chain[len(chain)-1]) {
			return chain[0].Subject.CommonName, nil
		}
	}
	return "", errors.New("the certificate's key was retired; reconnect with the new key")
}

// serverDomain is the DNS domain for which every daemon's certificate is valid. The node name is in the common name
// instead, because a client often knows only the server's address.
const serverDomain = "agent.rollcall"

// A certificate is valid from one day before it was issued until one day after, so the clocks of two nodes may differ
// by almost a day. It is renewed after an hour.
const (
	validity = 24 * time.Hour
	renewal  = time.Hour
)

// authority is the certificate authority derived from one cluster key, together with the certificate that this node has
// issued to itself. Every node with that key trusts the certificate.
type authority struct {
	id      key.ID
	node    string
	private ed25519.PrivateKey
	root    *x509.Certificate

	mu     sync.Mutex
	leaf   *tls.Certificate
	issued time.Time
}

func newAuthority(k key.Key, cluster, node string) (*authority, error) {
	a := &authority{id: k.ID(), node: node, private: k.Authority(cluster)}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: "rollcall " + cluster + " " + a.id.String()},
		NotBefore:             time.Unix(0, 0),
		NotAfter:              time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC),
		KeyUsage:              x509.KeyUsageCertSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, a.private.Public(), a.private)
	if err != nil {
		return nil, fmt.Errorf("create the cluster's certificate authority: %w", err)
	}
	if a.root, err = x509.ParseCertificate(der); err != nil {
		return nil, fmt.Errorf("parse the cluster's certificate authority: %w", err)
	}
	_, err = a.certificate()
	return a, err
}

// certificate returns the node's current certificate.
func (a *authority) certificate() (*tls.Certificate, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now().Round(0) // Round(0) selects the wall clock, which may be set forward or back.
	if age := now.Sub(a.issued); a.leaf != nil && age >= -renewal && age < renewal {
		return a.leaf, nil
	}
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate the daemon's TLS key: %w", err)
	}
	template := &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(public[:16]),
		Subject:      pkix.Name{CommonName: a.node},
		DNSNames:     []string{"*." + serverDomain},
		NotBefore:    now.Add(-validity),
		NotAfter:     now.Add(validity),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.root, public, a.private)
	if err != nil {
		return nil, fmt.Errorf("issue the daemon's certificate: %w", err)
	}
	a.leaf, a.issued = &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, now
	return a.leaf, nil
}

// Dial opens a mutually authenticated TLS stream to a program on another node, for uses other than RPCs. The other side
// must call Accept.
func (i *Identity) Dial(ctx context.Context, address string) (*tls.Conn, error) {
	d := net.Dialer{Timeout: handshakeTimeout}
	c, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return handshake(ctx, tls.Client(c, i.clientTLS()))
}

// Accept runs the server's side of the handshake. It fails unless the client has the cluster key. It calls admit for a
// client that names one of the cluster's keys, before any cryptography. An error from admit ends the handshake.
func (i *Identity) Accept(ctx context.Context, c net.Conn, admit func(*tls.ClientHelloInfo) error) (*tls.Conn, error) {
	return handshake(ctx, tls.Server(c, i.serverTLSIf(admit)))
}

func handshake(ctx context.Context, c *tls.Conn) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	if err := c.HandshakeContext(ctx); err != nil {
		c.Close()
		return nil, fmt.Errorf("failed to verify that %v has the cluster key: %w", c.RemoteAddr(), err)
	}
	return c, nil
}
