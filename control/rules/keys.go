package rules

// KeySlots is the number of keys that a host can hold at the same time. Each key contains its own index, which is less
// than KeySlots, so all hosts store it under the same index.
const KeySlots = 2

// KeyIDs holds the IDs of a host's keys by index. An ID of 0 means that there is no key with that index.
type KeyIDs [KeySlots]uint32

// A register contains only the IDs of the keys, which are public. The data plane holds the secrets. The register alone
// determines which key signs a request, so that a candidate, a restarted daemon and the kernel's heartbeats all use the
// same key:
//
//   - A node signs with the key of the last heartbeat that it received. Before the first heartbeat, it uses the first
//     key in its key file.
//   - A leader switches to the newest key in its own file once every member has reported that it holds that key.
//
// A reply is signed with the same key as its request.
