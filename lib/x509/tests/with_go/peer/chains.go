package main

import (
	"crypto"
	"crypto/x509"
	mathrand "math/rand"
	"time"
)

var (
	random *mathrand.Rand
	now    = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
)

type chainCase struct {
	Roots, Host, Error string
	Chain              [][]byte
	Damaged            bool
}

func sometimes(oneIn int) bool { return random.Intn(oneIn) == 0 }

func pick[T any](choices ...T) T { return choices[random.Intn(len(choices))] }

func some[T any](choices ...T) []T {
	var chosen []T
	for range random.Intn(3) {
		chosen = append(chosen, pick(choices...))
	}
	return chosen
}

func printChains(count, seed int) {
	random = mathrand.New(mathrand.NewSource(int64(seed)))
	keys := append(oneKeyOfEachType(), oneKeyOfEachType()...)
	for count > 0 {
		if generated, ok := generateChain(keys); ok {
			if err := verify(generated); err != nil {
				generated.Error = err.Error()
			}
			printJSON(generated)
			count--
		}
	}
}

// generateChain fails if Go refuses to create one of the certificates.
func generateChain(keys []crypto.Signer) (chainCase, bool) {
	generated := chainCase{Host: pick("", "", "a.example.com", "a.example.com", "a.example.com", pick(hosts...))}
	length := pick(1, 2, 2, 2, 3, 3, 4, 5)
	focus := pick(onBasics, onBasics, onNames, onPolicies, onEncoding)
	var issuer *x509.Certificate
	var issuerKey crypto.Signer
	for depth := range length {
		// Most keys are fast ones.
		key := pick(keys[0], keys[6], keys[3], keys[9], pick(keys...))
		template := newTemplate(depth, depth == length-1, focus)
		if depth == 0 {
			issuer, issuerKey = template, key
		}
		signingKey := issuerKey
		if sometimes(60) {
			signingKey = keys[0]
		}
		der, isDamaged, err := issue(template, issuer, key, signingKey, focus)
		if err != nil {
			return generated, false
		}
		generated.Damaged = generated.Damaged || isDamaged
		if (depth == 0 && !sometimes(40)) || sometimes(30) {
			generated.Roots += encodePEM("CERTIFICATE", der)
		}
		if depth == length-1 || (depth == 0 && sometimes(3)) || (depth > 0 && !sometimes(40)) {
			generated.Chain = append([][]byte{der}, generated.Chain...)
		}
		issuer, issuerKey = template, key
	}
	others := generated.Chain[1:]
	random.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return generated, true
}

// verify does what crypto/tls does with the certificates of a peer.
func verify(generated chainCase) error {
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), DNSName: generated.Host, CurrentTime: now}
	options.Roots.AppendCertsFromPEM([]byte(generated.Roots))
	if generated.Host == "" {
		options.KeyUsages = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	for _, der := range generated.Chain[1:] {
		other, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		}
		options.Intermediates.AddCert(other)
	}
	leaf, err := x509.ParseCertificate(generated.Chain[0])
	if err != nil {
		return err
	}
	_, err = leaf.Verify(options)
	return err
}
