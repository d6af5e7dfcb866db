// Reads files by name, and prints Fletcher's checksum of each, over words of 64 bits. Usage: checksum FILE...
#include <stdint.h>
#include <stdio.h>
#include <string.h>

static uint64_t block[1 << 17];

int main(int argc, char **argv) {
    for (int i = 1; i < argc; i++) {
        FILE *file = fopen(argv[i], "rb");
        if (!file) return perror(argv[i]), 1;
        unsigned long long sum = 0, sums = 0, size = 0;
        for (size_t count; (count = fread(block, 1, sizeof block, file)) > 0; size += count) {
            memset((char *)block + count, 0, -count % 8);
            for (size_t word = 0; word < (count + 7) / 8; word++) sums += sum += block[word];
        }
        printf("%016llx%016llx %llu\n", sum, sums, size);
        fclose(file);
    }
}
