package main

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"time"
)

// A chain varies in one respect at a time, because otherwise hardly any would be valid.
type focus int

const (
	onBasics focus = iota
	onNames
	onPolicies
	onEncoding
)

var (
	hosts = []string{"A.Example.COM", "a.example.com.", "b.a.example.com", "example.com", "a_b.example.com", "-a.example.com",
		"localhost", "10.0.0.1", "::ffff:10.0.0.1", "fd00::1"}
	dnsNames = []string{"a.example.com", "A.EXAMPLE.com", "*.example.com", "*.com", "*", "a*.example.com", "*.*.com", "example.com",
		"a.example.com.", "a..example.com", "-a.example.com", "a_b.example.com", "localhost", "10.0.0.1", "badexample.com", ""}
	domains   = []string{"example.com", ".example.com", "EXAMPLE.com", "a.example.com", "b.example.com", "com", "other.test", ""}
	addresses = []net.IP{net.ParseIP("10.0.0.1"), net.ParseIP("192.0.2.1"), net.ParseIP("fd00::1")}
	ranges    = []*net.IPNet{cidr("10.0.0.0/8"), cidr("0.0.0.0/0"), cidr("192.0.2.0/31"), cidr("fd00::/16"), cidr("::/0")}
	emails    = []string{"ann@example.com", "ann@A.example.com", "bob@other.test", "no-domain", "a..b@example.com"}
	uris      = []string{"spiffe://example.com/ns/a", "https://ann@a.example.com:8443/?a=%", "urn:uuid:1", "https://10.0.0.1/", "https://[fd00::1]:1/"}
	purposes  = []x509.ExtKeyUsage{x509.ExtKeyUsageAny, x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth,
		x509.ExtKeyUsageCodeSigning, x509.ExtKeyUsageMicrosoftServerGatedCrypto}
	policies = []asn1.ObjectIdentifier{{2, 5, 29, 32, 0}, {1, 2, 1}, {1, 2, 1}, {1, 2, 2}, {1, 2, 3}}
)

func cidr(text string) *net.IPNet {
	_, network, err := net.ParseCIDR(text)
	check(err)
	return network
}

func newTemplate(depth int, isLeaf bool, focus focus) *x509.Certificate {
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(random.Int63()),
		Subject:               pkix.Name{CommonName: fmt.Sprint("level ", pick(depth, depth, depth, depth, 1))},
		NotBefore:             now.Add(-time.Hour),
		NotAfter:              pick(now.Add(time.Hour), time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)),
		IsCA:                  !isLeaf,
		BasicConstraintsValid: !isLeaf,
	}
	if isLeaf {
		template.DNSNames = []string{"a.example.com"}
	}
	switch focus {
	case onBasics:
		varyBasics(template)
	case onNames:
		varyNames(template, isLeaf)
	case onPolicies:
		varyPolicies(template)
	case onEncoding:
		pick(varyBasics, varyPolicies, addUsualExtensions, addUsualExtensions)(template)
	}
	return template
}

func varyBasics(template *x509.Certificate) {
	switch random.Intn(16) {
	case 0:
		template.NotBefore = now.Add(pick(0, time.Second))
	case 1:
		template.NotAfter = now.Add(pick(0, -time.Second))
	case 2:
		template.BasicConstraintsValid = sometimes(2)
		template.IsCA = sometimes(2)
	case 3, 4:
		template.MaxPathLen = random.Intn(3)
		template.MaxPathLenZero = template.IsCA
	case 5:
		template.KeyUsage = pick(x509.KeyUsageCertSign, x509.KeyUsageDigitalSignature, x509.KeyUsageDecipherOnly)
	case 6, 7, 8:
		template.ExtKeyUsage = some(purposes...)
	case 9:
		template.UnknownExtKeyUsage = []asn1.ObjectIdentifier{{1, 2, 3}}
	case 10:
		// An unknown extension, the issuer's alternative name, both key identifiers, and the extended key usage.
		id := pick(asn1.ObjectIdentifier{1, 2, 3}, asn1.ObjectIdentifier{2, 5, 29, 18}, asn1.ObjectIdentifier{2, 5, 29, 14},
			asn1.ObjectIdentifier{2, 5, 29, 35}, asn1.ObjectIdentifier{2, 5, 29, 37})
		extension := pkix.Extension{Id: id, Critical: sometimes(2), Value: pick([]byte{0x30, 0}, []byte{4, 1, 7})}
		template.ExtraExtensions = pick([]pkix.Extension{extension}, []pkix.Extension{extension}, []pkix.Extension{extension, extension})
	case 11:
		template.DNSNames = nil
		template.Subject.CommonName = "a.example.com"
	case 12:
		tag := pick(asn1.TagT61String, asn1.TagBMPString, asn1.TagIA5String, asn1.TagPrintableString, asn1.TagNumericString, asn1.TagGeneralString)
		value := asn1.RawValue{Tag: tag, Bytes: []byte(pick("\x00a", "12", "*&", "a_", "\xe9"))}
		template.Subject.ExtraNames = []pkix.AttributeTypeAndValue{{Type: asn1.ObjectIdentifier{2, 5, 4, 10}, Value: value}}
	}
}

func varyNames(template *x509.Certificate, isLeaf bool) {
	if isLeaf || sometimes(6) {
		template.DNSNames = append(some(dnsNames...), pick("a.example.com", pick(dnsNames...)))
		switch random.Intn(5) {
		case 0, 1:
			template.IPAddresses = some(addresses...)
		case 2:
			template.EmailAddresses = some(emails...)
		case 3:
			template.URIs = []*url.URL{must(url.Parse(pick(uris...)))}
		}
	}
	if isLeaf && !sometimes(10) {
		return
	}
	template.PermittedDNSDomainsCritical = sometimes(2)
	switch random.Intn(12) {
	case 0:
		template.PermittedDNSDomains = some(domains...)
	case 1:
		template.ExcludedDNSDomains = some(domains...)
	case 2:
		template.PermittedIPRanges = some(ranges...)
	case 3:
		template.ExcludedIPRanges = some(ranges...)
	case 4:
		template.PermittedEmailAddresses = some(append(domains, emails...)...)
	case 5:
		template.ExcludedEmailAddresses = some(append(domains, emails...)...)
	case 6:
		template.PermittedURIDomains = some(domains...)
	case 7:
		template.ExcludedURIDomains = some(domains...)
	}
}

func varyPolicies(template *x509.Certificate) {
	add := func(number int, value any) {
		extension := pkix.Extension{Id: asn1.ObjectIdentifier{2, 5, 29, number}, Critical: true, Value: must(asn1.Marshal(value))}
		template.ExtraExtensions = append(template.ExtraExtensions, extension)
	}
	if !sometimes(8) {
		add(32, pick([][]asn1.ObjectIdentifier{{pick(policies...)}}, [][]asn1.ObjectIdentifier{{policies[0]}, {pick(policies...)}}))
	}
	if sometimes(4) {
		add(33, [][]asn1.ObjectIdentifier{{pick(policies...), pick(policies...)}})
	}
	if sometimes(2) {
		limit := func(tag int) asn1.RawValue {
			return asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: tag, Bytes: []byte{byte(random.Intn(3))}}
		}
		add(36, pick([]asn1.RawValue{limit(0)}, []asn1.RawValue{limit(0), limit(1)}))
	}
	if sometimes(5) {
		add(54, random.Intn(2))
	}
}

func addUsualExtensions(template *x509.Certificate) {
	template.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	template.CRLDistributionPoints = []string{"http://a.test"}
	template.OCSPServer = []string{"http://a.test"}
	template.PermittedDNSDomains = []string{"example.com"}
	template.ExcludedIPRanges = ranges[2:3]
	template.IPAddresses = addresses[:1]
	template.URIs = []*url.URL{must(url.Parse(uris[0]))}
}
