package server

import (
	"context"
	"time"
)

// A mergeable script takes a list of requests and replies with a list of results, also if there is only one. This file
// encodes and decodes those lists.

// sendOne sends a request by itself.
func (s *Server) sendOne(ctx context.Context, r *Request, deadline time.Time) (Response, error) {
	if !r.Script.mergeable() {
		return s.send(ctx, r, deadline)
	}
	response, err := s.send(ctx, r, deadline)
	return s.split(response, err, 0, 1)
}

// combine returns the request that a mergeable script takes for these, and their latest deadline. Server.command adds
// their number to its arguments.
func combine(members []*pending) (all Request, deadline time.Time) {
	first := members[0]
	own, n := first.Script.perRequest, len(members)
	all = first.Request
	all.Names = n
	all.Keys = make([]string, 0, n*len(first.Keys))
	all.Args = make([]string, 0, n*own+len(first.Args))
	for _, p := range members {
		all.Keys = append(all.Keys, p.Keys...)
		all.Args = append(all.Args, p.Args[:own]...)
		if p.deadline.After(deadline) {
			deadline = p.deadline
		}
	}
	all.Args = append(all.Args, first.Args[own:]...)
	return all, deadline
}

// split returns the part of a response that belongs to the i-th of n combined requests.
func (s *Server) split(r Response, err error, i, n int) (Response, error) {
	if r.Receipt != nil {
		own := *r.Receipt
		own.index = i
		r.Receipt = &own
	}
	switch r.Len() {
	case 0: // one value for all
	case n:
		r.Reply = r.At(i)
	default:
		return Response{Resent: r.Resent}, lost(errMismatch)
	}
	if refusal := r.Error(); refusal != nil {
		err = s.translate(refusal)
		if r.Resent {
			err = afterLoss(lost(errTimeout), err)
		}
	}
	return r, err
}
