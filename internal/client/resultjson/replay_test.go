package resultjson

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"
)

func ignoreWarning(string, ...any) {}

// errorOf returns the error of Marshal for a type that Check accepts.
func errorOf[T any](t *testing.T, v T) error {
	t.Helper()
	if err := Check[T](); err != nil {
		t.Errorf("%T is refused: %v", v, err)
	}
	_, err := Marshal(v, ignoreWarning)
	return err
}

func TestTypeThatAlwaysLosesDataIsRefused(t *testing.T) {
	type bill struct {
		ID    string
		Total cents
	}
	type embedding struct {
		ID string
		Cents
	}
	type calling struct{ Undo func() }
	for cause, checks := range map[string][]func() error{
		"bill.Total, a value of type resultjson.cents, which has only unexported fields": {
			Check[bill], Check[*bill], Check[[]*bill], Check[[1]bill], Check[struct{ Bill bill }]},
		"sync.Map": {Check[struct {
			ID    string
			Cache sync.Map
		}]},
		"embedding.Cents":                      {Check[embedding]},
		"calling.Undo, a value of type func()": {Check[calling]},
		"type chan int, which":                 {Check[chan int]},
		"type complex64, which":                {Check[complex64]},
		"type complex128, which":               {Check[complex128]},
		"type resultjson.written, which":       {Check[written]},
	} {
		for i, check := range checks {
			if err := check(); err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("type %d: %v, want an error about %s", i, err, cause)
			}
		}
	}
}

// written has a marshaler, but nothing can read its field.
type written struct{ n int }

func (w written) MarshalJSON() ([]byte, error) { return json.Marshal(w.n) }

// action is a function that can be encoded.
type action func()

func (action) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

// totals does not write its elements.
type totals []struct {
	ID    string
	Total cents
}

func (totals) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

func TestDataThatMayBeAbsentIsAcceptedWhileItIs(t *testing.T) {
	type Bill struct {
		ID    string
		Total cents
	}
	type endless []endless
	type Chain struct {
		*Chain
		N int
	}
	for i, err := range []error{
		errorOf(t, struct {
			ID       string
			Tip      *cents
			Items    []Bill
			ByName   map[string]cents
			None     [0]func()
			Discount cents  `json:",omitzero"`
			Undo     func() `json:",omitzero"`
			Err      error
			*Bill    `json:",omitempty"`
		}{}),
		errorOf(t, &url.URL{Host: "a"}),
		errorOf[error](t, nil),
		errorOf[any](t, nil),
		errorOf(t, endless{{}}),
		errorOf(t, Chain{N: 1}),
		errorOf[action](t, nil),
		errorOf[totals](t, nil),
	} {
		if err != nil {
			t.Errorf("result %d: %v", i, err)
		}
	}
}

// secret is in each result of TestErrorNamesTheCauseButNoContent.
const secret = "s3cret"

// picky quotes its input in an error.
type picky string

func (p *picky) UnmarshalText(text []byte) error {
	*p = picky(text)
	return fmt.Errorf("bad value %s", text)
}

// panicky panics with its content.
type panicky string

func (p panicky) MarshalText() ([]byte, error) { panic(string(p)) }

// filled has an unmarshaler that makes a value of its interface.
type filled struct {
	ID   string
	Data any
}

func (f *filled) UnmarshalJSON([]byte) error {
	*f = filled{ID: f.ID, Data: "made up"}
	return nil
}

// padded reads an element that was not written.
type padded []string

func (p *padded) UnmarshalJSON([]byte) error {
	*p = padded{secret, ""}
	return nil
}

// defaulted reads a key that was not written.
type defaulted map[string]int

func (d *defaulted) UnmarshalJSON([]byte) error {
	*d = defaulted{secret: 1, "default": 0}
	return nil
}

// forgetful has methods that omit a field.
type forgetful struct{ ID, Note string }

func (f forgetful) MarshalText() ([]byte, error) { return []byte(f.ID), nil }

func (f *forgetful) UnmarshalText(text []byte) error {
	f.ID = string(text)
	return nil
}

// constant is a key that is read as another one.
type constant int

func (constant) MarshalText() ([]byte, error) { return []byte("5"), nil }

// annotated inherits the methods of its time, which omit the note.
type annotated[T any] struct {
	time.Time
	Note *T
}

// neverNil reads null as zero.
type neverNil struct{ N *int }

func (n *neverNil) UnmarshalJSON([]byte) error {
	n.N = new(0)
	return nil
}

func TestErrorNamesTheCauseButNoContent(t *testing.T) {
	type outcome struct{ Err error }
	type shadowing struct {
		promoted
		ID string
	}
	type Chain struct {
		*Chain
		ID string
	}
	type hiding struct{ note string }
	type node struct{ Next *node }
	cycle := &node{}
	cycle.Next = cycle
	type Once struct{ n int } // not that of package sync
	type named struct {
		*promoted `json:"p"`
	}
	cache := &sync.Map{}
	cache.Store(secret, 1)

	for _, c := range []struct {
		err   error
		cause string
	}{
		{errorOf(t, map[string]outcome{secret: {errors.New(secret)}}), "get resultjson.outcome.Err, a value of type error, an interface"},
		{errorOf(t, struct{ Inner outcome }{outcome{errors.New(secret)}}), "get resultjson.outcome.Err"},
		{errorOf(t, shadowing{promoted{secret}, "b"}), "two fields have one name"},
		{errorOf[any](t, shadowing{promoted{secret}, "b"}), "two fields have one name"},
		{errorOf(t, Chain{Chain: &Chain{ID: secret}}), "Chain.Chain"},
		{errorOf(t, map[string]any{secret: hiding{secret}}), "type resultjson.hiding, which has only unexported fields"},
		{errorOf(t, &url.URL{User: url.User(secret)}), "url.URL.User"},
		{errorOf(t, forgetful{"a", secret}), "forgetful.Note"},
		{errorOf(t, halfRead{secret, 1}), "none to decode it"},
		{errorOf(t, map[folded]int{{secret + "A"}: 1, {secret + "a"}: 2}), "which JSON changes"},
		{errorOf(t, picky(secret)), "cannot be decoded"},
		{errorOf(t, panicky(secret)), "panics"},
		{errorOf(t, inheritsNil{big.NewInt(1)}), "panics"},
		{errorOf(t, filled{}), "filled.Data"},
		{errorOf(t, filled{Data: []string{secret}}), "filled.Data"},
		{errorOf(t, padded{secret}), "padded"},
		{errorOf(t, defaulted{secret: 1}), "defaulted"},
		{errorOf(t, cycle), "cycle"},
		{errorOf(t, map[time.Time]int{noon: 1, noon.In(time.FixedZone("other", 90*60)): 2}), "which JSON changes"},
		{errorOf(t, map[constant]int{1: 1}), "the keys of"},
		{errorOf(t, neverNil{}), "neverNil.N"},
		{errorOf(t, &labelled{Label: secret}), "labelled.Label"},
		{errorOf(t, annotated[labelled]{Note: &labelled{Label: secret}}), ".Note"},
		{errorOf(t, annotated[int]{Note: new(0)}), ".Note"},
		{errorOf(t, map[string]struct{ list *[]string }{"a": {new([]string)}}), "only unexported fields"},
		{errorOf(t, map[string]struct{ inner cents }{"a": {cents{1}}}), "only unexported fields"},
		{errorOf(t, map[string]Once{"a": {1}}), "only unexported fields"},
		{errorOf(t, map[string]*sync.Map{"a": cache}), "only unexported fields"},
		{errorOf(t, named{&promoted{secret}}), "panics"},
	} {
		if c.err == nil {
			t.Errorf("VIOLATION: no error about %q", c.cause)
		} else if got := c.err.Error(); !strings.Contains(got, c.cause) || strings.Contains(got, secret) {
			t.Errorf("%q: want %q, and no content", got, c.cause)
		}
	}
}

// Package json reads the name a'b as a.
func TestMalformedNameIsNotTrusted(t *testing.T) {
	result := reflect.New(reflect.StructOf([]reflect.StructField{
		{Name: "A", Type: reflect.TypeFor[int](), Tag: `json:"a"`},
		{Name: "B", Type: reflect.TypeFor[int](), Tag: `json:"a'b"`},
	})).Elem()
	result.Field(1).SetInt(1)
	if text, err := marshal(result.Type(), result.Interface(), ignoreWarning); err == nil {
		t.Errorf("VIOLATION: %v is stored as %s", result, text)
	}
}

// optional embeds a struct without methods, and has its own.
type optional struct {
	promoted
	At time.Time
}

func (optional) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

func (*optional) UnmarshalJSON([]byte) error { return nil }

func TestEmbeddedFieldsThatLoseNothingAreAccepted(t *testing.T) {
	type Code int
	type Plain struct{ ID string }
	type Tagged struct {
		Key string `json:"ID"`
	}
	type onlyLocks struct{ mu sync.Mutex }
	for i, err := range []error{
		errorOf(t, struct{ Code }{1}),
		errorOf(t, optional{promoted{"a"}, noon}),
		errorOf(t, struct{ Locks onlyLocks }{onlyLocks{mu: sync.Mutex{}}}),
		errorOf(t, struct {
			ID string
			cents
		}{"a", cents{1}}), // It is unexported, so it may be a cache.
		errorOf[any](t, struct {
			Plain
			Tagged
		}{Tagged: Tagged{"a"}}),
		errorOf[any](t, struct {
			Plain `json:"plain"`
			ID    string
		}{Plain{"a"}, "b"}),
	} {
		if err != nil {
			t.Errorf("result %d: %v", i, err)
		}
	}
}

// extensible has the methods that oapi-codegen generates for a schema with additional properties.
type extensible struct {
	Coupons *[]string
	Parts   []extensible
	Gift    struct {
		Notes *[]string `json:",omitempty"`
	}
}

func (e extensible) MarshalJSON() ([]byte, error) {
	object := map[string]any{"Parts": e.Parts, "Gift": e.Gift}
	if e.Coupons != nil {
		object["Coupons"] = e.Coupons
	}
	return json.Marshal(object)
}

func (e *extensible) UnmarshalJSON(text []byte) error {
	type fields extensible
	return json.Unmarshal(text, (*fields)(e))
}

// nullRing is written as null, whatever it points to.
type nullRing struct{ Next *nullRing }

func (nullRing) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

func TestPointerToNullIsAccepted(t *testing.T) {
	type order struct {
		Coupons *[]string `json:",omitempty"`
		Extra   any       // so that the result is compared
	}
	generated := extensible{Coupons: new([]string)}
	generated.Gift.Notes = new([]string)
	cycle := &nullRing{}
	cycle.Next = cycle
	for i, err := range []error{
		errorOf(t, new([]string)),
		errorOf(t, new(map[string]int)),
		errorOf(t, new(*int)),
		errorOf(t, new(any)),
		errorOf(t, new(json.RawMessage("null"))),
		errorOf(t, &nullable{N: 1}),
		errorOf(t, order{Coupons: new([]string)}),
		errorOf(t, generated),
		errorOf(t, extensible{Parts: []extensible{generated}}),
		errorOf(t, cycle),
	} {
		if err != nil {
			t.Errorf("result %d: %v", i, err)
		}
	}
}

// payment restores its interface itself.
type payment struct{ Method fmt.Stringer }

func (p *payment) UnmarshalJSON(text []byte) error {
	var fields struct{ Method time.Month }
	err := json.Unmarshal(text, &fields)
	p.Method = fields.Method
	return err
}

// envelope has its own methods, and an interface whose names come back in another order.
type envelope struct{ Data any }

func (e envelope) MarshalJSON() ([]byte, error) { return json.Marshal(e.Data) }

func (e *envelope) UnmarshalJSON(text []byte) error { return json.Unmarshal(text, &e.Data) }

// day is a time of which only the date counts.
type day struct{ time.Time }

func (d day) MarshalJSON() ([]byte, error) { return json.Marshal(d.Truncate(24 * time.Hour)) }

func TestTypeWithItsOwnMethodsDecidesWhatIsKept(t *testing.T) {
	for i, err := range []error{
		errorOf(t, payment{time.May}),
		errorOf(t, envelope{struct{ Z, A int }{1, 2}}),
		errorOf(t, day{noon}),
		errorOf(t, struct{ big.Int }{*new(big.Int).Sub(big.NewInt(1), big.NewInt(1))}),
		errorOf(t, struct{ At any }{time.Now()}),
	} {
		if err != nil {
			t.Errorf("result %d: %v", i, err)
		}
	}
}

func TestBigNumberBesideACacheIsReplayed(t *testing.T) {
	type balance struct {
		Mu     sync.Mutex
		Amount big.Int
		cache  string
	}
	text, err := Marshal(balance{Amount: *big.NewInt(42), cache: "42"}, ignoreWarning)
	var got balance
	if err == nil {
		err = Unmarshal(text, &got)
	}
	if err != nil || got.Amount.Int64() != 42 {
		t.Errorf("%s is decoded as %v, %v", text, &got.Amount, err)
	}
}

func TestPlainResultIsOnlyEncoded(t *testing.T) {
	type line struct {
		ID     int64             `json:"id,string"`
		Text   string            `json:",omitzero"`
		Data   []byte            `json:",omitempty"`
		Labels map[string]string `json:",omitempty"`
		At     time.Time         `json:",omitzero"`
		Next   *line
		promoted
		mu sync.Mutex
	}
	type order struct{ Lines []*line }
	var result order
	for range 1000 {
		result.Lines = append(result.Lines, &line{ID: 1, Text: "text", Data: []byte("data"), Next: &line{mu: sync.Mutex{}}})
	}

	// Decoding allocates for each line. The race detector empties the pools of package json at random, which costs a few.
	direct := testing.AllocsPerRun(20, func() { json.Marshal(result) })
	got := testing.AllocsPerRun(20, func() { Marshal(result, ignoreWarning) })
	if got > direct+100 {
		t.Errorf("%v allocations, and %v in package json", got, direct)
	}
}

func TestPlainContentOfAnInterfaceIsNotExamined(t *testing.T) {
	result := map[int]string{}
	for i := range 1000 {
		result[i] = "text"
	}
	if got := testing.AllocsPerRun(20, func() { lostInJSON(reflect.ValueOf(result)) }); got > 100 {
		t.Errorf("%v allocations", got)
	}
}

// These names have a meaning only in the AWS SDK and in protobuf messages.
func TestNamesOfOtherLibrariesAreOrdinary(t *testing.T) {
	type Metadata struct{ owner string }
	type described struct {
		ID   string
		Meta Metadata
	}
	if Check[described]() == nil {
		t.Errorf("VIOLATION: %v is accepted", described{Meta: Metadata{"a"}})
	}

	type cached struct {
		ID              string
		extensionFields map[int]string
	}
	if err := errorOf(t, cached{"a", map[int]string{1: "b"}}); err != nil {
		t.Error(err)
	}
}

// writeOnly cannot be decoded. In an interface it need not be, since later callers get a string.
type writeOnly string

func (w writeOnly) MarshalText() ([]byte, error) { return []byte(w), nil }

func (*writeOnly) UnmarshalText([]byte) error { return errors.ErrUnsupported }

func TestScalarInAnInterfaceNeedsNoDecoder(t *testing.T) {
	if err := errorOf[any](t, writeOnly("a")); err != nil {
		t.Error(err)
	}
}

func TestValuesThatJSONCannotCompareDiffer(t *testing.T) {
	for _, pair := range [][2]any{{1i, 2i}, {json.Number("0"), json.Number("1e400")}} {
		a, b := reflect.ValueOf(pair[0]), reflect.ValueOf(pair[1])
		if isSameByJSON(a, b) {
			t.Errorf("VIOLATION: %v and %v count as the same", a, b)
		}
	}
}
