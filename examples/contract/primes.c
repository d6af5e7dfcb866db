// Reads a number, and prints it with the count of the primes below it: "100 25".
// The output repeats the input, because a contract cannot open the task's encrypted input.
#include <stdio.h>

int main(void) {
    unsigned limit, count = 0;
    if (scanf("%9u", &limit) != 1) return 1;
    for (unsigned n = 2; n < limit; n++) {
        unsigned divisor = 2;
        while (divisor <= n / divisor && n % divisor != 0) divisor++;
        count += divisor > n / divisor;
    }
    printf("%u %u\n", limit, count);
    return getchar() != EOF;  // anything after the number is an error
}
