package diagnosis

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"rollcall/cmd/internal/health/degraded"
	"rollcall/cmd/internal/rpc"
	"rollcall/control/rules"
)

// Client implements Transport with the daemon's RPC sender.
type Client struct{ *rpc.Sender }

// routes returns the server's ends of the RPCs that Client sends.
func routes(deliver func(*degraded.Message) error, targets queryFunc) []rpc.Route {
	return []rpc.Route{
		incomingMessage.Route(func(_ context.Context, m *degraded.Message) (*rpc.None, error) { return &rpc.None{}, deliver(m) }),
		targetsQuery.Route(func(ctx context.Context, q TargetQuery) (*[]rules.Peer, error) {
			peers, err := targets(ctx, q)
			return &peers, err
		}),
	}
}

// messagePath is the path to which the messages of package degraded are posted. They bypass the event loop and the
// protocol's queues.
const messagePath = "/rpc/v1/degraded"

// The two ends of messagePath have different arguments, because the courier encodes a message once for all peers.
var (
	outgoingMessage = rpc.Query[[]byte, rpc.None]{
		Path: messagePath, BodyMax: degraded.MessageMax, ResponseMax: 256, Repeatable: true,
		Body: func(encoded []byte) ([]byte, error) { return encoded, nil },
	}
	incomingMessage = rpc.Query[*degraded.Message, rpc.None]{Path: messagePath, BodyMax: degraded.MessageMax, Parse: messageOf}
)

// PostDegraded sends one encoded message of package degraded, and waits until the peer has accepted it.
func (c Client) PostDegraded(ctx context.Context, to string, message []byte) error {
	_, err := outgoingMessage.Send(ctx, c.Sender, to, message)
	return err
}

func messageOf(r *http.Request) (*degraded.Message, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	return degraded.Decode(body)
}

// targetsPath is the path of the query for the members of a group that answer pings.
const targetsPath = "/rpc/v1/targets"

// targetsMax is the size limit of a response, in bytes. It has room for a whole group with four rails.
const targetsMax = 256 << 10

// TargetQuery selects members that answer pings. Only the leader of their group can answer it.
type TargetQuery struct {
	Group uint16
	Slots rules.Bitmap // Slots contains the slots of the selected members.
	Key   uint32       // Key is the ID of the key that signs the pings.
	Hops  uint8        // Hops is the number of daemons that have forwarded the query.
}

// QueryTargets returns the selected members that answer pings, with their addresses.
func (c Client) QueryTargets(ctx context.Context, to string, q TargetQuery) ([]rules.Peer, error) {
	peers, err := rpc.Elements(targetsQuery.Send(ctx, c.Sender, to, q))
	for i := range peers {
		if err := peers[i].Validate(); err != nil {
			return nil, fmt.Errorf("read the response from %s: %w", to, err)
		}
	}
	return peers, err
}

var targetsQuery = rpc.Query[TargetQuery, []rules.Peer]{
	Path: targetsPath, ResponseMax: targetsMax, Params: TargetQuery.params, Parse: targetQueryOf,
}

func (q TargetQuery) params() url.Values {
	slots, _ := json.Marshal(q.Slots) // Numbers can always be encoded.
	return url.Values{"group": {fmt.Sprint(q.Group)}, "slots": {string(slots)}, "key": {fmt.Sprint(q.Key)}, "hops": {fmt.Sprint(q.Hops)}}
}

func targetQueryOf(r *http.Request) (TargetQuery, error) {
	values := r.URL.Query()
	group, badGroup := strconv.ParseUint(values.Get("group"), 10, 16)
	key, badKey := strconv.ParseUint(values.Get("key"), 10, 32)
	hops, badHops := strconv.ParseUint(values.Get("hops"), 10, 8)
	var slots rules.Bitmap
	if errors.Join(badGroup, badKey, badHops, json.Unmarshal([]byte(values.Get("slots")), &slots)) != nil {
		return TargetQuery{}, fmt.Errorf("invalid query %.80q: want numbers for group, slots, key and hops", r.URL.RawQuery)
	}
	return TargetQuery{uint16(group), slots, uint32(key), uint8(hops)}, nil
}
