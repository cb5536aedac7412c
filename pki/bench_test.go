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

func BenchmarkVerifyLeaf(b *testing.B) {
	leaf := newNetwork(b, "home").leaf(b, "leaf").Certificate.Certificate
	for b.Loop() {
		if _, err := VerifyLeaf(testTime, leaf); err != nil {
			b.Fatal(err)
		}
	}
}
