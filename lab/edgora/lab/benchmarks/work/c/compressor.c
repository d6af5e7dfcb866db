// Branches and tables: compresses stdin by LZ77 and an adaptive range coder. Usage: compressor ROUNDS
// Each round begins with the probabilities that the one before has learned. The output is that of the last.
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MAX_INPUT = 1 << 20, HASH_BITS = 15, MIN_MATCH = 4, MAX_MATCH = MIN_MATCH + 255, WINDOW = 65535, TRIES = 64 };
enum { FLAG = 256, LENGTH, DISTANCE_HIGH, DISTANCE_LOW, CONTEXTS };  // below FLAG: a literal, by the byte before it

static uint8_t input[MAX_INPUT], output[4 * MAX_INPUT];
static int32_t newest[1 << HASH_BITS], earlier[MAX_INPUT];
static uint16_t chance[CONTEXTS][256];  // of a 1, in 4096ths
static uint32_t low, high, written;

static void put_bit(uint16_t *p, int bit) {
    uint32_t middle = low + (uint32_t)((uint64_t)(high - low) * *p >> 12);
    if (bit) high = middle, *p += (4096 - *p) >> 5;
    else low = middle + 1, *p -= *p >> 5;
    for (; (low ^ high) >> 24 == 0; low <<= 8, high = high << 8 | 255) output[written++] = low >> 24;
}

static void put_byte(int context, int byte) {
    for (int shift = 7, node = 1; shift >= 0; shift--) {
        put_bit(&chance[context][node], byte >> shift & 1);
        node = 2 * node + (byte >> shift & 1);
    }
}

static int32_t *bucket(int at) {
    uint32_t word;
    memcpy(&word, input + at, sizeof word);
    return &newest[word * 2654435761u >> (32 - HASH_BITS)];
}

static void compress(int size) {
    memset(newest, -1, sizeof newest);
    low = written = 0, high = UINT32_MAX;
    for (int at = 0; at < size;) {
        int best = 0, distance = 0, most = size - at < MAX_MATCH ? size - at : MAX_MATCH;
        int from = most >= MIN_MATCH ? *bucket(at) : -1;
        for (int tries = TRIES; from >= 0 && at - from <= WINDOW && tries--; from = earlier[from]) {
            int length = 0;
            while (length < most && input[from + length] == input[at + length]) length++;
            if (length > best) best = length, distance = at - from;
        }
        put_bit(chance[FLAG], best >= MIN_MATCH);
        if (best >= MIN_MATCH) {
            put_byte(LENGTH, best - MIN_MATCH), put_byte(DISTANCE_HIGH, distance >> 8), put_byte(DISTANCE_LOW, distance & 255);
        } else {
            put_byte(at ? input[at - 1] : 0, input[at]), best = 1;
        }
        for (; best--; at++)
            if (at + MIN_MATCH <= size) earlier[at] = *bucket(at), *bucket(at) = at;
    }
    for (int shift = 24; shift >= 0; shift -= 8) output[written++] = low >> shift;
}

int main(int argc, char **argv) {
    int size = fread(input, 1, sizeof input, stdin);
    for (int i = 0; i < CONTEXTS * 256; i++) chance[i / 256][i % 256] = 2048;
    for (int rounds = argc > 1 ? atoi(argv[1]) : 1; rounds > 0; rounds--) compress(size);
    fwrite(output, 1, written, stdout);
}
