// Memory: counts primes with the sieve of Eratosthenes, in one array. Usage: sieve MILLIONS
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

int main(int argc, char **argv) {
    uint64_t below = 1000000 * (uint64_t)(argc > 1 ? atoi(argv[1]) : 1), primes = 1;
    uint8_t *composite = calloc(below / 16 + 1, 1);  // a bit for each odd number
    if (!composite) return 1;
    for (uint64_t n = 3; n < below; n += 2) {
        if (composite[n / 16] >> (n / 2 % 8) & 1) continue;
        primes++;
        for (uint64_t multiple = n * n; n < UINT32_MAX && multiple < below; multiple += 2 * n)
            composite[multiple / 16] |= 1 << (multiple / 2 % 8);
    }
    printf("%llu primes below %llu\n", (unsigned long long)primes, (unsigned long long)below);
}
