package server

import (
	"context"
	"strconv"
	"time"
)

// A mergeable script takes a list of requests and replies with a list of results, also if there is only one. This file
// encodes and decodes those lists.

// sendOne sends a request by itself.
func (s *Server) sendOne(ctx context.Context, r *Request, deadline time.Time) (Response, error) {
	if !r.Script.mergeable() {
		return s.send(ctx, r, deadline)
	}
	response, err := s.send(ctx, combine(r), deadline)
	return s.split(response, err, 0, 1)
}

// combine returns the request that a mergeable script takes for these.
func combine(requests ...*Request) *Request {
	all, own, n := *requests[0], requests[0].Script.perRequest, len(requests)
	all.Names = n
	all.Args = append(make([]string, 0, 1+n*own+len(all.Args)), strconv.Itoa(n))
	if n > 1 {
		all.Keys = make([]string, 0, n*len(all.Keys))
	}
	for _, r := range requests {
		all.Args = append(all.Args, r.Args[:own]...)
		if n > 1 {
			all.Keys = append(all.Keys, r.Keys...)
		}
	}
	all.Args = append(all.Args, requests[0].Args[own:]...)
	return &all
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
