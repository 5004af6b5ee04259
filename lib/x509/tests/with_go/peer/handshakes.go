package main

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"net"
	"time"
)

type offer struct {
	Name, Address, Root, Certificate, Key string
	GoIsServer                            bool
}

func offerHandshakes() {
	for number, key := range oneKeyOfEachType() {
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			for _, isServer := range []bool{true, false} {
				name := fmt.Sprintf("key %d (%T), %s, Go is the server: %v", number, key, tls.VersionName(version), isServer)
				offerHandshake(name, key, version, isServer)
			}
		}
	}
}

func offerHandshake(name string, key crypto.Signer, version uint16, isServer bool) {
	end := time.Now().Add(time.Hour)
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "root"}, NotAfter: end, IsCA: true, BasicConstraintsValid: true}
	leaf := &x509.Certificate{DNSNames: []string{"peer.test"}, NotAfter: end}
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	defer listener.Close()
	offered := offer{
		Name:        name,
		Address:     listener.Addr().String(),
		GoIsServer:  isServer,
		Root:        encodePEM("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, root, root, key.Public(), key))),
		Certificate: encodePEM("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, leaf, root, key.Public(), key))),
		Key:         encodePEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(key))),
	}
	printJSON(offered)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(offered.Root))
	config := &tls.Config{
		Certificates: []tls.Certificate{must(tls.X509KeyPair([]byte(offered.Certificate), []byte(offered.Key)))},
		RootCAs:      roots,
		ClientCAs:    roots,
		ClientAuth:   tls.RequireAndVerifyClientCert,
		ServerName:   "peer.test",
		MaxVersion:   version,
	}
	check(listener.(*net.TCPListener).SetDeadline(time.Now().Add(time.Minute)))
	socket := must(listener.Accept())
	defer socket.Close()
	connection := tls.Client(socket, config)
	if isServer {
		connection = tls.Server(socket, config)
	}
	must(connection.Write([]byte("ok")))
	// The other side closes the connection when it has read the greeting.
	io.Copy(io.Discard, connection)
}
