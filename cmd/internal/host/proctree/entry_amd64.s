#include "textflag.h"

// rollcall_entry fills actionsAtEntry, and continues at the entry point that the linker chooses by default.
TEXT rollcall_entry(SB), NOSPLIT|NOFRAME, $0
	LEAQ ·actionsAtEntry(SB), DX
	MOVQ $0, DI // the signal
	MOVQ $0, SI // no new action
	MOVQ $8, R10 // the size of a signal set

next:
	INCQ DI
	ADDQ $32, DX
	MOVQ $13, AX // rt_sigaction
	SYSCALL
	CMPQ DI, $64
	JLT  next
	MOVB $1, ·hasOwnEntry(SB)
	JMP  _rt0_amd64_linux(SB)
