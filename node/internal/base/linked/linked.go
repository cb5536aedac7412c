// Package linked records which optional packages a program imports, so that package node can check
// for them without depending on them, and holds what those packages request of a node. It must not
// import anything.
package linked

// Monitor is true if the program imports node/monitor. It is set during package initialization.
var Monitor bool

// ConfirmBackends is a context key that makes Node.Picture test the backends whose health is unknown.
// Unlike a method, it reaches the node through any wrapper that a program passes to monitor.Handler.
type ConfirmBackends struct{}
