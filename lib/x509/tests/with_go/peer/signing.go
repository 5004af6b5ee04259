package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/asn1"
	"slices"
)

type algorithm struct {
	name    x509.SignatureAlgorithm
	options crypto.SignerOpts
}

func pickAlgorithm(key crypto.Signer) algorithm {
	pss := func(hash crypto.Hash) crypto.SignerOpts {
		return &rsa.PSSOptions{Hash: hash, SaltLength: rsa.PSSSaltLengthEqualsHash}
	}
	switch key.(type) {
	case *rsa.PrivateKey:
		return pick(algorithm{x509.SHA256WithRSA, crypto.SHA256}, algorithm{x509.SHA384WithRSA, crypto.SHA384},
			algorithm{x509.SHA512WithRSA, crypto.SHA512}, algorithm{x509.SHA1WithRSA, crypto.SHA1},
			algorithm{x509.SHA256WithRSAPSS, pss(crypto.SHA256)}, algorithm{x509.SHA384WithRSAPSS, pss(crypto.SHA384)},
			algorithm{x509.SHA512WithRSAPSS, pss(crypto.SHA512)})
	case *ecdsa.PrivateKey:
		if sometimes(30) {
			return algorithm{x509.ECDSAWithSHA1, crypto.SHA1}
		}
		return pick(algorithm{x509.ECDSAWithSHA256, crypto.SHA256}, algorithm{x509.ECDSAWithSHA384, crypto.SHA384},
			algorithm{x509.ECDSAWithSHA512, crypto.SHA512})
	}
	return algorithm{x509.PureEd25519, crypto.Hash(0)}
}

// issue creates a certificate. With the focus on the encoding, it may then change it as Go never would, and sign it again.
func issue(template, issuer *x509.Certificate, key, issuerKey crypto.Signer, focus focus) (der []byte, isDamaged bool, err error) {
	chosen := pickAlgorithm(issuerKey)
	template.SignatureAlgorithm = chosen.name
	der, err = x509.CreateCertificate(rand.Reader, template, issuer, key.Public(), issuerKey)
	if err != nil || focus != onEncoding || sometimes(2) {
		return der, false, err
	}
	var parts struct {
		Fields    []asn1.RawValue
		Algorithm asn1.RawValue
		Signature asn1.BitString
	}
	must(asn1.Unmarshal(der, &parts))
	switch random.Intn(8) {
	case 0: // Version 1: no version and no extensions.
		parts.Fields = parts.Fields[1:7]
	case 1: // Serial numbers: negative, zero, not the shortest form, and longer than RFC 5280 allows.
		number := pick([]byte{0xff}, []byte{0}, []byte{0, 1}, slices.Repeat([]byte{1}, 30))
		parts.Fields[1] = asn1.RawValue{Tag: asn1.TagInteger, Bytes: number}
	default:
		field := &parts.Fields[pick(random.Intn(len(parts.Fields)), len(parts.Fields)-1)]
		field.FullBytes = slices.Clone(field.FullBytes)
		field.FullBytes[random.Intn(len(field.FullBytes))] ^= pick(1<<random.Intn(8), byte(random.Intn(256)))
		isDamaged = true
	}
	message := must(asn1.Marshal(parts.Fields))
	signature := must(crypto.SignMessage(issuerKey, rand.Reader, message, chosen.options))
	parts.Signature = asn1.BitString{Bytes: signature, BitLength: len(signature) * 8}
	return must(asn1.Marshal(parts)), isDamaged, nil
}
