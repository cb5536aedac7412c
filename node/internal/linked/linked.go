// Package linked records which optional packages a program imports, so that package node can check
// for them without depending on them. It must not import anything.
package linked

// Monitor is true if the program imports node/monitor. It is set during package initialization.
var Monitor bool
