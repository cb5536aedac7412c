package tui

// tabs holds the label of each page, with its key.
var tabs = [...]string{overviewPage: "1 Overview", peerPage: "2 Peer", eventsPage: "3 Events", servicesPage: "4 Services", tokensPage: "5 Tokens"}

// drawTabs draws the tab bar. Without colors, brackets mark the current page.
func drawTabs(a area, s *scene) {
	x := 0
	for p, label := range tabs {
		switch {
		case page(p) != s.ui.page:
			x = a.words(x, 0, []word{{bold, " " + label[:1]}, {dim, label[1:] + " "}})
		case s.renderer.colored():
			x = a.put(x, 0, reverse|bold, " "+label+" ")
		default:
			x = a.put(x, 0, plain, "["+label+"]")
		}
	}
}

// tabAt returns the page whose tab covers column x.
func tabAt(x int) (page, bool) {
	for p, label := range tabs {
		x -= len(label) + 2 // a space or a bracket on each side
		if x < 0 {
			return page(p), true
		}
	}
	return 0, false
}
