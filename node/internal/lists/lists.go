// Package lists has the operations on slices that the standard library lacks. A result never shares
// memory with its input, and is nil if it is empty. The package must not know what an element means.
package lists

import (
	"fmt"
	"slices"
	"strings"
)

// Map returns the result of f for each element of list.
func Map[T, R any](list []T, f func(T) R) []R {
	out := slices.Grow([]R(nil), len(list))
	for _, v := range list {
		out = append(out, f(v))
	}
	return out
}

// Filter returns the elements of list for which keep is true.
func Filter[T any](list []T, keep func(T) bool) (kept []T) {
	for _, v := range list {
		if keep(v) {
			kept = append(kept, v)
		}
	}
	return kept
}

// Count returns the number of elements of list for which match is true.
func Count[T any](list []T, match func(T) bool) (n int) {
	for _, v := range list {
		if match(v) {
			n++
		}
	}
	return n
}

// Find returns the first element of list for which match is true, or the zero value.
func Find[T any](list []T, match func(T) bool) (found T) {
	if i := slices.IndexFunc(list, match); i >= 0 {
		return list[i]
	}
	return found
}

// ToFront returns v, followed by the other elements of list.
func ToFront[T comparable](list []T, v T) []T {
	return append([]T{v}, Filter(list, func(o T) bool { return o != v })...)
}

// JoinFirst joins the first limit names for a message and counts the rest, as in "a, b and 3 more".
func JoinFirst(names []string, limit int) string {
	if more := len(names) - limit; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), more)
	}
	return strings.Join(names, ", ")
}
