package model_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pawl-lock/pawl"
)

// Every lease has its events, in order, with the times and the error that the caller saw.
func TestEvents(t *testing.T) {
	bubble(t, func(t *world) {
		var mu sync.Mutex
		var got []pawl.Event
		b, _ := t.process()
		a, wire := t.process(pawl.Options{Group: "job:{id}", TTL: 3 * time.Second, OnEvent: func(e pawl.Event) {
			mu.Lock()
			defer mu.Unlock()
			if e.Op != pawl.Renewed { // how many there are is not promised
				got = append(got, e)
			}
		}})
		held := t.must(b.Mutex("x"))
		_, err1 := a.Mutex("x").TryLock(t.Context())
		ch := t.lock(t.Context(), a.Mutex("x"))
		time.Sleep(2 * time.Second)
		held.Unlock()
		l1 := t.got(ch)
		time.Sleep(5 * time.Second)
		l1.Unlock()
		l1.Unlock()
		l2 := t.must(a.Mutex("x"))
		time.Sleep(time.Second)
		t.store.Expire("x")
		synctest.Wait() // a loss is reported in the background
		err2 := l2.Unlock()
		l3 := t.must(a.Mutex("x"))
		wire.all("Release", fault{Never: true})
		err3 := l3.Unlock()
		wire.heal()
		_, err4 := a.Mutex("").Lock(t.Context())
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		exp := []pawl.Event{
			{Op: pawl.Waiting},
			{Op: pawl.Failed, Err: err1},
			{Op: pawl.Waiting},
			{Op: pawl.Acquired, Token: l1.Token(), Took: 2 * time.Second},
			{Op: pawl.Released, Token: l1.Token(), Took: 5 * time.Second},
			{Op: pawl.Waiting},
			{Op: pawl.Acquired, Token: l2.Token()},
			{Op: pawl.Lost, Token: l2.Token(), Took: time.Second, Err: err2},
			{Op: pawl.Waiting},
			{Op: pawl.Acquired, Token: l3.Token()},
			{Op: pawl.Released, Token: l3.Token(), Err: err3},
		}
		for i := range exp {
			exp[i].Name, exp[i].Kind, exp[i].Group = "x", "exclusive", "job:{id}"
		}
		if !slices.Equal(got, exp) {
			t.Errorf("got\n%s\nwant\n%s", lines(got), lines(exp))
		}
		wantIs(t, err1, pawl.ErrHeld)
		wantIs(t, err2, pawl.ErrLost)
		wantIs(t, err3, pawl.ErrUnknown)
		wantIs(t, err4, pawl.ErrInvalid) // no event: nothing was asked for
	})
}

func lines(es []pawl.Event) (s string) {
	for _, e := range es {
		s += fmt.Sprintf("%+v\n", e)
	}
	return s
}
