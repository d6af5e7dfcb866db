// Floating point: renders mirroring spheres on a checked floor to a PPM picture. Usage: raytracer SAMPLES_PER_PIXEL
#include <math.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

enum { WIDTH = 96, HEIGHT = 64, SPHERES = 24, BOUNCES = 5 };

typedef struct { double x, y, z; } Vec;
typedef struct { Vec centre, colour; double radius; } Sphere;

static Sphere spheres[SPHERES];
static uint64_t seed = 1;

static double uniform(void) {
    seed = seed * 6364136223846793005u + 1442695040888963407u;
    return (double)(int64_t)(seed >> 11) / 9007199254740992.0;
}

static Vec add(Vec a, Vec b) { return (Vec){a.x + b.x, a.y + b.y, a.z + b.z}; }
static Vec scale(Vec a, double k) { return (Vec){a.x * k, a.y * k, a.z * k}; }
static Vec tint(Vec a, Vec b) { return (Vec){a.x * b.x, a.y * b.y, a.z * b.z}; }
static double dot(Vec a, Vec b) { return a.x * b.x + a.y * b.y + a.z * b.z; }
static Vec unit(Vec a) { return scale(a, 1 / sqrt(dot(a, a))); }

// The nearest sphere that the ray meets within *distance, which is lowered to it.
static const Sphere *nearest(Vec from, Vec along, double *distance) {
    const Sphere *found = NULL;
    for (const Sphere *sphere = spheres; sphere < spheres + SPHERES; sphere++) {
        Vec to = add(sphere->centre, scale(from, -1));
        double middle = dot(to, along), square = middle * middle - dot(to, to) + sphere->radius * sphere->radius;
        if (square < 0) continue;
        double hit = middle - sqrt(square);
        if (hit > 1e-6 && hit < *distance) *distance = hit, found = sphere;
    }
    return found;
}

static Vec trace(Vec from, Vec along) {
    Vec sun = unit((Vec){-1, 2, -1}), light = {0, 0, 0}, weight = {1, 1, 1};
    for (int bounce = 0; bounce < BOUNCES; bounce++) {
        double distance = along.y < 0 ? -from.y / along.y : 1e9, to_sun = 1e9;
        const Sphere *sphere = nearest(from, along, &distance);
        if (!sphere && distance > 1e3) return add(light, tint(weight, (Vec){0.5, 0.7, 1}));
        from = add(from, scale(along, distance));
        Vec normal = sphere ? unit(add(from, scale(sphere->centre, -1))) : (Vec){0, 1, 0};
        double grey = sphere || ((int)floor(from.x) + (int)floor(from.z)) & 1 ? 0.9 : 0.2;
        Vec colour = sphere ? sphere->colour : (Vec){grey, grey, grey};
        double lit = dot(normal, sun);
        if (lit > 0 && !nearest(from, sun, &to_sun)) light = add(light, scale(tint(weight, colour), 0.6 * lit));
        weight = scale(tint(weight, colour), 0.5);
        along = add(along, scale(normal, -2 * dot(along, normal)));
    }
    return light;
}

int main(int argc, char **argv) {
    int samples = argc > 1 ? atoi(argv[1]) : 1;
    for (int i = 0; i < SPHERES; i++) {
        double radius = 0.3 + 0.3 * uniform();
        spheres[i] = (Sphere){{1.3 * (i % 6) - 3.2, radius, 4 + 1.3 * (i / 6)}, {i % 2, i % 3 / 2.0, i % 5 / 4.0}, radius};
    }
    printf("P6 %d %d 255\n", WIDTH, HEIGHT);
    for (int pixel = 0; pixel < WIDTH * HEIGHT; pixel++) {
        Vec sum = {0, 0, 0};
        for (int sample = 0; sample < samples; sample++) {
            double x = (pixel % WIDTH + uniform()) / WIDTH - 0.5, y = 0.1 - (pixel / WIDTH + uniform()) / WIDTH;
            sum = add(sum, trace((Vec){0, 2, 0}, unit((Vec){x, y, 0.8})));
        }
        double channels[] = {sum.x, sum.y, sum.z};
        for (int i = 0; i < 3; i++) putchar(channels[i] >= samples ? 255 : (int)(255 * sqrt(channels[i] / samples)));
    }
}
