// The agent's keys, certificate requests and offered credentials.

package main

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net/http"

	pb "github.com/open-telemetry/opamp-go/protobufs"
)

// newCSR returns a private key and a request for it, both as PEM.
func newCSR(commonName string) (key, csr []byte) {
	private := must(rsa.GenerateKey(rand.Reader, 2048))
	template := &x509.CertificateRequest{Subject: pkix.Name{CommonName: commonName}}
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(private))}),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: must(x509.CreateCertificateRequest(rand.Reader, template, private))})
}

// accept takes offered settings. It exits unless an offered certificate matches its key and chains to ca_cert.
func (a *agent) accept(offer *pb.OpAMPConnectionSettings) {
	*url = offer.DestinationEndpoint
	if offer.Headers != nil {
		a.header = http.Header{}
		for _, header := range offer.Headers.Headers {
			a.header.Add(header.Key, header.Value)
		}
	}
	a.certificates = nil
	if offered := offer.Certificate; len(offered.GetCert()) > 0 {
		key := offered.PrivateKey
		if len(key) == 0 {
			key, a.csr = a.key, nil
		}
		pair := must(tls.X509KeyPair(offered.Cert, key))
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(offered.CaCert)
		must(pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}))
		a.certificates = []tls.Certificate{pair}
	}
	say("connection_settings", "status", "APPLIED")
}
