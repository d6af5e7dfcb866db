/* Performs the POSIX calls that standard input names, one a line, and prints the result of each: -1 if it failed.
   python -m ziglang cc -target wasm32-wasi -O2 -s script.c -o script.c.wasm */
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

extern char **environ;
static unsigned char block[300000];
static int fds[8] = {-1, -1, -1, -1, -1, -1, -1, 1};
static char name[64], first[256], second[256];

static int is(const char *command) { return !strcmp(name, command); }

static long long adler(long count) {
    unsigned a = 1, b = 0;
    for (long i = 0; i < count; i++) a = (a + block[i]) % 65521, b = (b + a) % 65521;
    return count < 0 ? -1 : (long long)b << 16 | a;
}

static long long list(void) {
    DIR *folder = opendir(first);
    if (!folder) return -1;
    long count = 0;
    while (readdir(folder)) count++;
    closedir(folder);
    return count;
}

static long long perform(int argc, char **argv) {
    int *fd = &fds[atoi(first) & 7];
    long number = atol(second);
    struct stat status;
    struct timespec time = {number, 0};
    if (is("open")) return (*fd = open(second, O_RDONLY)) < 0 ? -1 : 0;
    if (is("update")) return (*fd = open(second, O_RDWR | O_CREAT, 0666)) < 0 ? -1 : 0;
    if (is("create")) return (*fd = open(second, O_WRONLY | O_CREAT | O_TRUNC, 0666)) < 0 ? -1 : 0;
    if (is("append")) return (*fd = open(second, O_WRONLY | O_CREAT | O_APPEND, 0666)) < 0 ? -1 : 0;
    if (is("close")) return number = close(*fd), *fd = -1, number;
    if (is("read")) return adler(read(*fd, block, number));
    if (is("write")) return write(*fd, memset(block, number, number), number);
    if (is("seek")) return lseek(*fd, number, SEEK_SET);
    if (is("truncate")) return ftruncate(*fd, number);
    if (is("stat")) return stat(first, &status) ? -1 : S_ISDIR(status.st_mode) ? -2 : status.st_size;
    if (is("list")) return list();
    if (is("mkdir")) return mkdir(first, 0777);
    if (is("rmdir")) return rmdir(first);
    if (is("unlink")) return unlink(first);
    if (is("rename")) return rename(first, second);
    if (is("link")) return link(first, second);
    if (is("sleep")) return nanosleep(&time, NULL);
    if (is("time")) return clock_gettime(CLOCK_REALTIME, &time), time.tv_sec * 1000000000LL + time.tv_nsec;
    if (is("random")) return getentropy(block, 64), adler(64);
    if (is("exit")) fputs("goodbye\n", stderr), exit(number);
    if (is("abort")) fflush(stdout), abort();
    if (is("malloc")) {
        static void *volatile kept;
        return (kept = malloc(number)) ? 0 : -1;
    }
    for (int i = 0; i < argc; i++) puts(argv[i]);
    for (char **variable = environ; *variable; variable++) puts(*variable);
    return argc;
}

int main(int argc, char **argv) {
    while (scanf("%63s %255s %255s", name, first, second) == 3) printf("%lld\n", perform(argc, argv));
}
