// This file defines sets of up to four slots as bit masks, and the quorum rule.

#define ALL ((1 << NODES) - 1)
#define only(n) (1 << (n))
#define has(s, n) (((s) >> (n)) & 1)
#define size(s) (has(s, 0) + has(s, 1) + has(s, 2) + has(s, 3))
#define subset(s, t) (((s) & ~(t)) == 0)

// digits supplies the arguments for the format %c%c%c%c, which prints the set {0, 1, 3} as 01-3.
#define digit(s, n) (has(s, n) -> '0' + n : '-')
#define digits(s) digit(s, 0), digit(s, 1), digit(s, 2), digit(s, 3)

#ifndef ANY_HALF
#define ANY_HALF 0 // ANY_HALF breaks the rule for ties.
#endif

// quorum is rules.Quorum. The expression v & -v is the lowest slot of v.
#define winsTie(s, v) (((s) & (v) & -(v)) != 0 || ANY_HALF && (v) != 0)
#define quorum(s, v) (2 * size((s) & (v)) + winsTie(s, v) > size(v))

// choose assigns any non-empty set that passes the test to the variable set.
#define option(test, s) :: s <= ALL && test(s) -> set = s
#define choose(test) if \
	option(test, 1) option(test, 2) option(test, 3) option(test, 4) option(test, 5) option(test, 6) option(test, 7) \
	option(test, 8) option(test, 9) option(test, 10) option(test, 11) option(test, 12) option(test, 13) \
	option(test, 14) option(test, 15) fi
