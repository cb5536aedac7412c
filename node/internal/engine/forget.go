package engine

// Forget is the name of the built-in query behind "g2g forget". Package queries registers its handler,
// which does not count toward [fanout.MaxHandlers].
const Forget = "g2g.forget"
