package fanout

// Forget is the name of the built-in query behind "g2g forget". Package node registers its handler,
// which does not count toward [MaxHandlers].
const Forget = "g2g.forget"
