package results

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"math/big"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/middleware"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/shopspring/decimal"

	"github.com/pawl-lock/pawl"
	"github.com/pawl-lock/pawl/record"
)

func same[T comparable](a, b T) bool { return a == b }

func TestResultOfExecIsRolledBack(t *testing.T) {
	s := newShop(t)
	_, err := record.OnceInTx(t.Context(), s.locks, s.db, records, "k", time.Hour,
		func(ctx context.Context, tx *sql.Tx) (sql.Result, error) { return tx.ExecContext(ctx, insertOrder) })
	s.wantError(err, pawl.ErrInvalid, "sql.Result")
	s.wantOrders(0)

	// The error advises a concrete type.
	for range 2 {
		id, err := record.OnceInTx(t.Context(), s.locks, s.db, records, "k", time.Hour,
			func(ctx context.Context, tx *sql.Tx) (int64, error) {
				result, err := tx.ExecContext(ctx, insertOrder)
				if err != nil {
					return 0, err
				}
				return result.LastInsertId()
			})
		if id != 1 || err != nil {
			t.Errorf("got %d, %v", id, err)
		}
	}
	s.wantOrders(1)
}

type attempt struct {
	ID  string
	Err error
}

func TestErrorInAResultIsReported(t *testing.T) {
	wantTold(t, attempt{"a", errors.New("declined")}, "attempt.Err")
}

func TestNilInterfaceIsReplayed(t *testing.T) {
	wantReplayed(t, attempt{ID: "a"}, same)
	wantReplayed[sql.Result](t, nil, same)
	wantReplayed[any](t, nil, same)
}

func TestPointerToANilSliceIsReplayed(t *testing.T) {
	type order struct {
		ID      string    `json:"id"`
		Coupons *[]string `json:"coupons,omitempty"` // as oapi-codegen generates it
	}
	type priced struct {
		order
		Discount *decimal.NullDecimal
	}
	coupons := func(o order) []string { return *cmp.Or(o.Coupons, new([]string)) }
	equal := func(a, b order) bool { return a.ID == b.ID && slices.Equal(coupons(a), coupons(b)) }
	for _, list := range [][]string{nil, {}, {"spring"}} {
		wantReplayed(t, order{"a", &list}, equal)
		wantReplayed(t, priced{order{"a", &list}, &decimal.NullDecimal{}}, func(a, b priced) bool { return equal(a.order, b.order) })
	}
}

type cents struct{ n int }

func TestOpaqueFieldIsRefused(t *testing.T) {
	type receipt struct {
		ID    string
		Total cents
	}
	wantRefused(t, receipt{"a", cents{995}}, "receipt.Total")
}

type centsWithMethods struct{ n int }

func (c centsWithMethods) MarshalJSON() ([]byte, error) { return json.Marshal(c.n) }

func (c *centsWithMethods) UnmarshalJSON(text []byte) error { return json.Unmarshal(text, &c.n) }

func TestAdviceForAnOpaqueFieldWorks(t *testing.T) {
	type exported struct{ Total struct{ N int } }
	type withMethods struct{ Total centsWithMethods }
	type tagged struct {
		ID    string
		Total cents `json:"-"`
	}
	wantReplayed(t, exported{struct{ N int }{995}}, same)
	wantReplayed(t, withMethods{centsWithMethods{995}}, same)
	wantReplayed(t, tagged{"a", cents{995}}, func(a, b tagged) bool { return a.ID == b.ID })
	wantReplayed(t, struct{}{}, same)
}

func TestTimesAndNumbersAreReplayed(t *testing.T) {
	type invoice struct {
		At       time.Time
		Wei      big.Int
		Total    decimal.Decimal
		Discount decimal.NullDecimal
		ByDay    map[time.Time]decimal.Decimal
	}
	now, price := time.Now(), decimal.RequireFromString("12345678901234567890.10")
	wei := new(big.Int).Lsh(big.NewInt(1), 100)
	wantReplayed(t, now, time.Time.Equal)
	wantReplayed(t, wei, func(a, b *big.Int) bool { return a.Cmp(b) == 0 })
	wantReplayed(t, price, decimal.Decimal.Equal)
	wantReplayed(t, decimal.Decimal{}, decimal.Decimal.Equal)
	wantReplayed(t, invoice{now, *wei, price, decimal.NullDecimal{Decimal: price}, map[time.Time]decimal.Decimal{now: price}},
		func(a, b invoice) bool {
			return a.At.Equal(b.At) && a.Wei.Cmp(&b.Wei) == 0 && a.Total.Equal(b.Total) && !a.Discount.Valid && len(a.ByDay) == 1
		})
}

func TestResultWithAMutexAndACacheIsReplayed(t *testing.T) {
	type account struct {
		ID string

		mu    sync.Mutex
		cache map[string]int
	}
	result := &account{ID: "a", cache: map[string]int{"total": 995}}
	result.mu.Lock()
	defer result.mu.Unlock()
	wantReplayed(t, result, func(a, b *account) bool { return a.ID == b.ID })
}

func TestUntypedResultIsReplayedWithTheSameJSON(t *testing.T) {
	type line struct{ Item string }
	result := map[string]any{"count": 2, "id": int64(1<<62 + 1), "lines": []line{{"a"}}, "total": decimal.New(995, -2)}
	wantReplayed(t, result, func(a, b map[string]any) bool {
		textA, errA := json.Marshal(a)
		textB, errB := json.Marshal(b)
		return errA == nil && errB == nil && string(textA) == string(textB)
	})
}

func TestOutputOfTheAWSSDKIsReplayed(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("ETag", `"abc"`)
		w.Header().Set("X-Amz-Version-Id", "7")
		w.Header().Set("X-Amz-Request-Id", "request")
	}))
	defer server.Close()
	client := s3.New(s3.Options{BaseEndpoint: &server.URL, UsePathStyle: true, Region: "test", Credentials: aws.AnonymousCredentials{}})
	output, err := client.PutObject(t.Context(), &s3.PutObjectInput{Bucket: new("b"), Key: new("k"), Body: strings.NewReader("a")})
	if err != nil {
		t.Fatal(err)
	}
	if _, ok := middleware.GetRequestIDMetadata(output.ResultMetadata); !ok || aws.ToString(output.VersionId) != "7" {
		t.Fatalf("the output lacks its metadata or its version: %+v", output)
	}

	equal := func(a, b s3.PutObjectOutput) bool {
		a.ResultMetadata = b.ResultMetadata
		return reflect.DeepEqual(a, b)
	}
	wantReplayed(t, *output, equal)
	wantReplayed(t, output, func(a, b *s3.PutObjectOutput) bool { return equal(*a, *b) })
}

// The latest release accepted this type, and stored this JSON for it.
func TestStoredResultOfARefusedTypeIsRead(t *testing.T) {
	type receipt struct {
		ID    string
		Total cents
	}
	stored := json.RawMessage(`{"ID":"a","Total":{}}`)
	s := newShop(t)
	_, onceErr := once(s, stored)
	_, txErr := onceInTx(s, stored)
	if err := errors.Join(onceErr, txErr); err != nil {
		t.Fatal(err)
	}
	for _, call := range []func(*shop, receipt) (receipt, error){once[receipt], onceInTx[receipt]} {
		if got, err := call(s, receipt{}); err != nil || got.ID != "a" {
			t.Errorf("got %v, %v", got, err)
		}
	}
	s.wantRuns(2)
}
