// Package checks checks the manual and the repository conventions that the compiler cannot. It holds only
// tests, so it adds no API. A test belongs here if it reads the manual or the source of several packages.
//
// Each rule is a function from one source file to complaints of the form "file:line: what is
// wrong". It runs on the whole repository, and on short samples that violate it, so that a rule
// that no longer detects anything fails too.
package checks
