#include "textflag.h"

#define CACHE_LINE 64

// func prefetch(b []byte)
TEXT ·prefetch(SB), NOSPLIT, $0-24
	MOVQ b_base+0(FP), AX
	MOVQ b_len+8(FP), BX
	ADDQ AX, BX

next:
	PREFETCHT0 (AX)
	ADDQ       $CACHE_LINE, AX
	CMPQ       AX, BX
	JB         next
	RET
