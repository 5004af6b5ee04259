// A peer that uses Go's crypto/x509 and crypto/tls. It prints one line of JSON for each case.
package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"strconv"
)

func main() {
	switch os.Args[1] {
	case "chains":
		printChains(must(strconv.Atoi(os.Args[2])), must(strconv.Atoi(os.Args[3])))
	case "handshakes":
		offerHandshakes()
	case "requests":
		checkRequests()
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func printJSON(value any) {
	check(json.NewEncoder(os.Stdout).Encode(value))
}

func encodePEM(label string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der}))
}

// oneKeyOfEachType returns new keys, a P-256 key first.
func oneKeyOfEachType() []crypto.Signer {
	var keys []crypto.Signer
	for _, curve := range []elliptic.Curve{elliptic.P256(), elliptic.P384(), elliptic.P521()} {
		keys = append(keys, must(ecdsa.GenerateKey(curve, rand.Reader)))
	}
	_, edwards, err := ed25519.GenerateKey(rand.Reader)
	check(err)
	return append(keys, edwards, must(rsa.GenerateKey(rand.Reader, 1024)), must(rsa.GenerateKey(rand.Reader, 2048)))
}

// checkRequests reads pairs of a private key and its request, and prints the algorithm of each.
func checkRequests() {
	rest := must(io.ReadAll(os.Stdin))
	for len(rest) > 0 {
		var keyBlock, requestBlock *pem.Block
		keyBlock, rest = pem.Decode(rest)
		requestBlock, rest = pem.Decode(rest)
		key := must(x509.ParsePKCS8PrivateKey(keyBlock.Bytes)).(crypto.Signer)
		request := must(x509.ParseCertificateRequest(requestBlock.Bytes))
		check(request.CheckSignature())
		if !key.Public().(interface{ Equal(crypto.PublicKey) bool }).Equal(request.PublicKey) {
			panic("the request is for another key")
		}
		fmt.Println(request.PublicKeyAlgorithm)
	}
}
