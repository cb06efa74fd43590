package results

import (
	"testing"
	"time"

	"google.golang.org/protobuf/cmd/protoc-gen-go/testdata/extensions/base"
	"google.golang.org/protobuf/cmd/protoc-gen-go/testdata/extensions/ext"
	opaque "google.golang.org/protobuf/cmd/protoc-gen-go/testdata/nameclash/test_name_clash_opaque"
	open "google.golang.org/protobuf/cmd/protoc-gen-go/testdata/nameclash/test_name_clash_open"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/known/anypb"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func wantMessageReplayed[M proto.Message](t *testing.T, m M) {
	t.Helper()
	proto.Size(m) // fills the unexported fields, as sending or receiving does
	wantReplayed(t, m, func(a, b M) bool { return proto.Equal(a, b) })
}

func withOneof() *open.M4 { return &open.M4{GetGetFoo_: &open.M4_GetGetGetFoo{GetGetGetFoo: 995}} }

func opaqueMessage() *opaque.M1 {
	m := &opaque.M1{}
	m.SetFoo(995)
	return m
}

func TestPlainMessageIsReplayed(t *testing.T) {
	wantMessageReplayed(t, timestamppb.New(time.Unix(1<<31, 5)))
	wantMessageReplayed(t, &emptypb.Empty{})
	wantMessageReplayed(t, &open.M4{GetFoo: new(int32(995))}) // Its oneof is not set.
	wantMessageReplayed(t, &base.BaseMessage{Field: new("no extensions")})
	wantMessageReplayed(t, protodesc.ToFileDescriptorProto(timestamppb.File_google_protobuf_timestamp_proto))
}

func TestMessageWithJSONMethodsIsReplayed(t *testing.T) {
	m, err := structpb.NewStruct(map[string]any{"total": 9.95, "items": []any{"a", nil, true}, "none": map[string]any{}})
	if err != nil {
		t.Fatal(err)
	}
	wantMessageReplayed(t, m)
}

func TestMessageWithAOneofIsReported(t *testing.T) {
	wantTold(t, withOneof(), "M4.GetGetFoo_")
	wantTold[proto.Message](t, timestamppb.New(time.Unix(1, 0)), "interface")
}

func TestMessageWithAnExtensionIsReported(t *testing.T) {
	m := &base.BaseMessage{}
	proto.SetExtension(m, ext.E_ExtensionInt32, int32(995))
	wantTold(t, m, "extensionFields")
}

func TestOpaqueMessageIsRefused(t *testing.T) {
	wantRefused(t, opaqueMessage(), "proto.Marshal")
}

func TestOpaqueMessageInAnotherResultIsReported(t *testing.T) {
	type response struct {
		ID      string
		Message *opaque.M1
	}
	wantTold(t, response{"a", opaqueMessage()}, "response.Message")
	wantTold[any](t, opaqueMessage(), "only unexported fields")
}

// The errors advise to return the bytes of a message.
func TestBytesOfAMessageAreReplayed(t *testing.T) {
	for _, m := range []proto.Message{withOneof(), opaqueMessage()} {
		wire, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		wantReplayed(t, wire, func(got, _ []byte) bool {
			replay := m.ProtoReflect().New().Interface()
			return proto.Unmarshal(got, replay) == nil && proto.Equal(replay, m)
		})

		packed, err := anypb.New(m)
		if err != nil {
			t.Fatal(err)
		}
		wantMessageReplayed(t, packed)
	}
}
