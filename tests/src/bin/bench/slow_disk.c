// Preloaded into a node by `bench --reads`. No read finds its block in the page cache, and each read of a table file takes 2 ms longer.
// While the file STATOR_SLOW_DISK exists, each read appends a byte to it: the number of reads in flight.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

static atomic_int in_flight;

// The engine asks the page cache with preadv2, and not through libc. So the kernel has to answer that the read would wait.
__attribute__((constructor)) static void empty_page_cache(void) {
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_preadv2, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EAGAIN),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter)) abort();
}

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
    usleep(2000);
    ssize_t got = syscall(SYS_pread64, file, bytes, count, offset);
    --in_flight;
    return got;
}
