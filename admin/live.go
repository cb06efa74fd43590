package admin

import (
	"net/http"
	"strings"
	"time"
)

// live streams updates as server-sent events. An event is HTML, and each of its elements replaces the one with the same
// id. A stream begins with all elements, so a browser can reconnect at any time. The browser counts the times, so a row
// is sent again only when something else in it has changed.
func (p *Page) live(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would buffer the events
	out := http.NewResponseController(w)
	sent := map[string]string{}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	kind := overview
	switch q := r.URL.Query(); {
	case q.Get("lock") != "":
		kind = oneLock
	case q.Get("job") != "":
		kind = oneJob
	}
	for {
		s := p.pageData(r, kind)
		s.Live = true
		if s.refuseUnknown(w) {
			return
		}
		s.selectHold(s.Query.Get("hold"))
		var changes update
		for _, x := range append(s.parts(), part{id: "fresh", node: s.fresh()}) {
			changes.add(x, sent)
		}
		out.SetWriteDeadline(time.Now().Add(streamWriteTimeout)) // best effort: not every server supports it
		if _, err := w.Write(changes.events()); err != nil {
			return
		}
		if err := out.Flush(); err != nil {
			return // If w cannot flush, ending the response delivers the update, and the browser connects again.
		}
		select {
		case <-tick.C:
		case <-r.Context().Done():
			return
		case <-p.done:
			return
		}
	}
}

// update is the HTML of the parts that have changed. Each field becomes an event of its own, because a browser's parser
// keeps tbody and tr only among their own kind, and the page parses an event as a whole.
type update struct {
	blocks, bodies, rows strings.Builder
}

// events encodes the update. The blocks are first, since they have the time from which the browser counts.
func (u *update) events() []byte {
	var out []byte
	for _, html := range []string{u.blocks.String(), u.bodies.String(), u.rows.String()} {
		if html != "" {
			out = append(out, event(html)...)
		}
	}
	return out
}

// event encodes text as one event. Each line needs its own field name.
func event(text string) []byte {
	text = strings.NewReplacer("\r", " ", "\n", "\ndata: ").Replace(strings.TrimSpace(text))
	return []byte("data: " + text + "\n\n")
}

// add adds the part if it has changed, or only its changed rows if it has the same ones. sent remembers what was added.
func (u *update) add(x part, sent map[string]string) {
	if !x.body {
		if now := x.html(); sent[x.id] != now {
			sent[x.id] = now
			u.blocks.WriteString(now)
		}
		return
	}
	var ids strings.Builder
	ids.WriteString(" ")
	for _, r := range x.rows {
		ids.WriteString(r.id + " ")
	}
	before, again := sent[x.id]
	same := again && before == ids.String()
	if !same {
		u.bodies.WriteString(x.html())
		for id := range strings.FieldsSeq(before) {
			delete(sent, id)
		}
	}
	for _, r := range x.rows {
		now := r.html()
		if same && sent[r.id] != now {
			u.rows.WriteString(now)
		}
		sent[r.id] = now
	}
	sent[x.id] = ids.String()
}
