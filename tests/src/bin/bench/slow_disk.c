// Preloaded into a node by `bench --reads`. Each read of a table file takes 2 ms longer, and leaves nothing in the page cache.
// While the file STATOR_SLOW_DISK exists, each read appends a byte to it: the number of reads in flight.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static atomic_int in_flight;

static int is_table(int file) {
    char link[64], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/items/tables/");
}

ssize_t pread64(int file, void *bytes, size_t count, off64_t offset) {
    int log = is_table(file) ? open(getenv("STATOR_SLOW_DISK"), O_WRONLY | O_APPEND) : -1;
    if (log < 0) return syscall(SYS_pread64, file, bytes, count, offset);
    unsigned char reads = ++in_flight;
    if (write(log, &reads, 1) != 1) abort();
    close(log);
    posix_fadvise(file, 0, 0, POSIX_FADV_RANDOM);
    usleep(2000);
    ssize_t got = syscall(SYS_pread64, file, bytes, count, offset);
    posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED);
    --in_flight;
    return got;
}
