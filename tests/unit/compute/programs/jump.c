/* python -m ziglang cc -target wasm32-wasi -O2 -s -mexception-handling -mllvm -wasm-enable-sjlj \
       -mllvm -wasm-use-legacy-eh=false jump.c -o jump.c.wasm */
#include <setjmp.h>
#include <stdio.h>

/* Zig 0.17 leaves the tag of longjmp undefined. */
__asm__(".globl __c_longjmp\n.tagtype __c_longjmp i32\n__c_longjmp:");

static jmp_buf back;

__attribute__((noinline)) static void dive(int depth) {
    if (depth == 5) longjmp(back, depth);
    dive(depth + 1);
    puts("never");
}

int main(void) {
    int depth = setjmp(back);
    if (!depth) dive(0);
    printf("jumped from %d\n", depth);
}
