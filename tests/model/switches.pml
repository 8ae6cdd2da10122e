// A switch breaks one rule of the protocol. Spin must then find a violation of each guarantee that the switch's comment
// names, which shows that the rule is needed and that the model can fail. Each model lists its switches in an mtype,
// which check.sh reads.
#ifndef SWITCH
#define SWITCH NoSwitch
#endif
#define broken(rule) (SWITCH == rule)

// CHECK selects the guarantees to check.
#define G1 1
#define G2 2
#define G3 4
#define G4 8
#define V2 16
#ifndef CHECK
#define CHECK (G1 | G2 | G3 | G4 | V2)
#endif

// require ends the search with the message if a selected guarantee does not hold.
#define require(guarantee, condition, message) if \
	:: CHECK & guarantee && !(condition) -> printf(message); assert(false) \
	:: else fi
