package pki

import "testing"

func BenchmarkVerifyChain(b *testing.B) {
	nw := newNetwork(b, "home")
	chain, _ := nw.chainOfDepth(b, 8)
	bytes := chain.Bytes()
	for b.Loop() {
		if _, err := VerifyChain(bytes, nw.genesis); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkVerifyCertificate(b *testing.B) {
	cert := newNetwork(b, "home").certificate(b, "leaf").TLS.Certificate
	for b.Loop() {
		if _, err := VerifyCertificate(testTime, cert); err != nil {
			b.Fatal(err)
		}
	}
}
