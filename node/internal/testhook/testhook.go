// Package testhook holds switches that g2g's own tests set in TestMain. It is internal so that programs
// cannot reach them. It must not import anything.
package testhook

// SmallViews allows a view.size below the usual minimum, so that a network larger than the view needs few nodes.
var SmallViews bool
