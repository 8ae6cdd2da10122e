#!/bin/sh -e
# Usage: compile.sh NAME OBJECT
#
# Compiles NAME.bpf.c to OBJECT. The output does not depend on where the source tree is. DWARF is stripped, but BTF is
# kept, because the kernel and the daemon need it.
clang -target bpfel -mcpu=v3 -O2 -g -Wall -Werror -fno-ident -fdebug-compilation-dir . -iquote "${0%/*}" \
	-I/usr/include/x86_64-linux-gnu -I/usr/include/aarch64-linux-gnu -c "${0%/*}/$1.bpf.c" -o "$2"
llvm-strip -g "$2"
