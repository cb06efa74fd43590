package admin

import (
	"context"
	"crypto/subtle"
	"errors"
	"net/http"
	"slices"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/internal/command/watch"
)

// serveForceRelease shows the confirmation for a hold (GET), or force-releases exactly that hold (POST).
func (p *Page) serveForceRelease(w http.ResponseWriter, r *http.Request) {
	s := p.authorize(w, r, oneLock)
	if s == nil {
		return
	}
	if s.Row != nil {
		if at := slices.IndexFunc(s.Row.Holds, func(h watch.Hold) bool { return h.ID == r.Form.Get("hold") }); at >= 0 {
			s.Hold = &s.Row.Holds[at]
		}
	}
	back := s.To("lock", &watch.Lock{Backend: s.Backend, Name: s.Name}, "")
	switch {
	case s.Hold == nil: // it has ended
		seeOther(w, back)
	case r.Method != http.MethodPost:
		s.write(w, http.StatusOK)
	case subtle.ConstantTimeCompare([]byte(r.PostForm.Get("digits")), []byte(s.Hold.Suffix())) == 0:
		s.FormError = "These are not the last four characters. Nothing was released."
		s.write(w, http.StatusUnprocessableEntity)
	default:
		if err := p.forceRelease(r.Context(), s, r.PostForm.Get("reason")); err != nil {
			s.FormError = "The force-release failed: " + err.Error()
			s.write(w, http.StatusBadGateway)
			return
		}
		seeOther(w, back)
	}
}

// forceRelease ends the confirmed hold if it still exists, and logs that.
func (p *Page) forceRelease(ctx context.Context, s *pageData, reason string) error {
	ctx, stop := context.WithTimeout(ctx, actionTimeout)
	defer stop()
	h := s.Hold
	err := s.Backend.Client.Steal(ctx, s.Name, h.Holder)
	p.opts.Logger.Warn("pawl: lock force-released", "store", s.Backend.Name, "name", s.Name, "holder",
		h.Holder.String(),
		"hold", h.ID, "token", h.Token, "by", s.Breaker, "reason", reason, "err", err)
	if errors.Is(err, pawl.ErrNotHeld) {
		return nil // it ended by itself meanwhile
	}
	if err == nil {
		s.Backend.RecordForceRelease(h.ID, s.Breaker)
	}
	return err
}
