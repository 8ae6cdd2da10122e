#include "textflag.h"

// rollcall_entry fills actionsAtEntry, and continues at the entry point that the linker chooses by default.
TEXT rollcall_entry(SB), NOSPLIT|NOFRAME, $0
	MOVD $·actionsAtEntry(SB), R2
	MOVD $0, R4 // the signal
	MOVD $0, R1 // no new action
	MOVD $8, R3 // the size of a signal set

next:
	ADD  $1, R4
	ADD  $32, R2
	MOVD R4, R0
	MOVD $134, R8 // rt_sigaction
	SVC
	CMP  $64, R4
	BLT  next
	MOVD $1, R0
	MOVB R0, ·hasOwnEntry(SB)
	JMP  _rt0_arm64_linux(SB)
