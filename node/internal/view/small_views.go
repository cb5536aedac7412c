package view

// SmallViews allows a view.size below the usual minimum, so that a network larger than the view needs few nodes.
var SmallViews bool
