// Clock and disk faults for any program that reads the time and writes files through the C library.
//
// The harness compiles this file and loads it into a node with LD_PRELOAD. Both map the file that
// JEPSEN_CONTROL names: the harness writes settings into it, and this library counts what they affected.
// preload.rs has the same layout.

#define _GNU_SOURCE
#undef _FORTIFY_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/futex.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/timerfd.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000LL

// At the monotonic time `since` every clock was `offset` ahead, and it gains `ppm` millionths from then on.
// The time of day is `wall` further ahead. All times are nanoseconds.
struct skew {
    int64_t since, offset, ppm, wall;
};

struct control {
    int64_t sync_delay_ms, is_full, sync_fails, logs_syncs;
    int64_t clock_reads, syncs_delayed, writes_refused, syncs_failed, disk_calls;
    // The harness fills the other skew and then switches, so that no reader sees half a change.
    int64_t current;
    struct skew skews[2];
};

static volatile struct control *control;
static char data[PATH_MAX], sync_log[PATH_MAX];

#define REAL(name) \
    static __typeof__(name) *real; \
    if (!real) real = dlsym(RTLD_NEXT, #name)
#define COUNT(counter) __atomic_add_fetch(&control->counter, 1, __ATOMIC_RELAXED)

__attribute__((constructor)) static void attach(void) {
    const char *path = getenv("JEPSEN_CONTROL"), *directory = getenv("JEPSEN_DATA");
    int file = path && directory ? open(path, O_RDWR | O_CLOEXEC) : -1;
    if (file < 0) return;
    snprintf(data, sizeof data, "%s/", directory);
    snprintf(sync_log, sizeof sync_log, "%s.syncs", path);
    void *map = mmap(NULL, sizeof *control, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
    if (map != MAP_FAILED) control = map;
}

// Clocks

static int true_time(clockid_t clock, struct timespec *time) {
    REAL(clock_gettime);
    return real(clock, time);
}

static int64_t nanoseconds(const struct timespec *time) { return time->tv_sec * SECOND + time->tv_nsec; }

static int64_t ahead(clockid_t clock) {
    int is_wall = clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE;
    int is_steady = clock == CLOCK_MONOTONIC || clock == CLOCK_MONOTONIC_RAW ||
                    clock == CLOCK_MONOTONIC_COARSE || clock == CLOCK_BOOTTIME;
    if (!control || !(is_wall || is_steady)) return 0;
    struct skew skew = control->skews[__atomic_load_n(&control->current, __ATOMIC_ACQUIRE) & 1];
    struct timespec now;
    true_time(CLOCK_MONOTONIC, &now);
    return skew.offset + (nanoseconds(&now) - skew.since) / 1000 * skew.ppm / 1000 + (is_wall ? skew.wall : 0);
}

static struct timespec shifted(struct timespec time, int64_t by) {
    // A deadline this far away means never.
    if (by == 0 || time.tv_sec > INT64_MAX / SECOND / 2) return time;
    int64_t total = nanoseconds(&time) + by;
    if (total < 1) total = 1;
    return (struct timespec){total / SECOND, total % SECOND};
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = true_time(clock, time);
    if (result != 0 || !control) return result;
    COUNT(clock_reads);
    *time = shifted(*time, ahead(clock));
    // A slow clock is the difference of two readings, and must not step back between them.
    static __thread int64_t latest __attribute__((tls_model("initial-exec")));
    if (clock == CLOCK_MONOTONIC && nanoseconds(time) < latest) *time = shifted(*time, latest - nanoseconds(time));
    if (clock == CLOCK_MONOTONIC) latest = nanoseconds(time);
    return 0;
}

int gettimeofday(struct timeval *restrict time, void *restrict zone) {
    REAL(gettimeofday);
    struct timespec now;
    if (real(time, zone) != 0 || clock_gettime(CLOCK_REALTIME, &now) != 0) return -1;
    *time = (struct timeval){now.tv_sec, now.tv_nsec / 1000};
    return 0;
}

time_t time(time_t *result) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (result) *result = now.tv_sec;
    return now.tv_sec;
}

// The kernel compares deadlines with the true time, so each is shifted back.
#define DEADLINE(clock, time) (&(struct timespec[]){shifted(*(time), -ahead(clock))}[0])

// Where a call does not name its clock, the size of the deadline tells.
static clockid_t clock_of(const struct timespec *time) {
    return time->tv_sec > SECOND ? CLOCK_REALTIME : CLOCK_MONOTONIC;
}

int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *left) {
    REAL(clock_nanosleep);
    return real(clock, flags, flags & TIMER_ABSTIME ? DEADLINE(clock, time) : time, left);
}

int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *time) {
    static __typeof__(pthread_cond_timedwait) *real;
    // Some versions of dlsym return an obsolete variant of this function.
    if (!real) real = dlvsym(RTLD_NEXT, "pthread_cond_timedwait", "GLIBC_2.3.2");
    if (!real) real = dlsym(RTLD_NEXT, "pthread_cond_timedwait");
    return real(condition, mutex, DEADLINE(clock_of(time), time));
}

int pthread_cond_clockwait(pthread_cond_t *condition, pthread_mutex_t *mutex, clockid_t clock,
                           const struct timespec *time) {
    REAL(pthread_cond_clockwait);
    return real(condition, mutex, clock, DEADLINE(clock, time));
}

int sem_timedwait(sem_t *semaphore, const struct timespec *time) {
    REAL(sem_timedwait);
    return real(semaphore, DEADLINE(CLOCK_REALTIME, time));
}

int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *time) {
    REAL(sem_clockwait);
    return real(semaphore, clock, DEADLINE(clock, time));
}

int timerfd_settime(int file, int flags, const struct itimerspec *next, struct itimerspec *old) {
    REAL(timerfd_settime);
    struct itimerspec timer = *next;
    if (flags & TFD_TIMER_ABSTIME && (timer.it_value.tv_sec || timer.it_value.tv_nsec))
        timer.it_value = *DEADLINE(clock_of(&timer.it_value), &timer.it_value);
    return real(file, flags, &timer, old);
}

// Rust's standard library waits through this.
long syscall(long number, ...) {
    REAL(syscall);
    long a[6];
    va_list arguments;
    va_start(arguments, number);
    for (int at = 0; at < 6; at++) a[at] = va_arg(arguments, long);
    va_end(arguments);
    struct timespec deadline;
    if (number == SYS_futex && ((int)a[1] & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET && a[3]) {
        deadline = *DEADLINE(a[1] & FUTEX_CLOCK_REALTIME ? CLOCK_REALTIME : CLOCK_MONOTONIC, (struct timespec *)a[3]);
        a[3] = (long)&deadline;
    }
    return real(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}

// Disks

static int is_data(int file) {
    char link[32], path[PATH_MAX];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t length = readlink(link, path, sizeof path - 1);
    if (length < 0) return 0;
    path[length] = '/';
    return (size_t)length + 1 >= strlen(data) && memcmp(path, data, strlen(data)) == 0;
}

// Appends an entry to the log from which the harness works out what a power loss destroys.
static void log_entry(uint64_t id, uint64_t position, uint64_t length, void *bytes) {
    uint64_t head[3] = {id, position, length};
    struct iovec parts[2] = {{head, sizeof head}, {bytes, length}};
    int log = open(sync_log, O_WRONLY | O_APPEND | O_CLOEXEC);
    // Without the entry the harness would discard data that was synced.
    if (log < 0 || syscall(SYS_writev, log, parts, 2) != (long)(sizeof head + length)) control->logs_syncs = 0;
    if (log >= 0) close(log);
}

// Tells the harness that a file is durable up to this size. The id 0 stands for all files.
static void log_sync(uint64_t id, uint64_t size) { log_entry(id, size, 0, NULL); }

// Finds a file's id and size. The id includes the time of birth, because inodes are used again.
static int identify(int file, uint64_t *id, uint64_t *size) {
    struct statx status;
    if (statx(file, "", AT_EMPTY_PATH, STATX_INO | STATX_SIZE | STATX_BTIME, &status) != 0) return 0;
    uint64_t born = status.stx_btime.tv_sec * SECOND + status.stx_btime.tv_nsec;
    *id = status.stx_ino + (status.stx_mask & STATX_BTIME ? born << 20 : 0);
    *size = status.stx_size;
    return 1;
}

// Logs the bytes that a write is about to replace, so that the harness can put them back.
static void log_old_bytes(int file, uint64_t id, uint64_t at, uint64_t count) {
    void *bytes = malloc(count);
    ssize_t length = bytes ? pread(file, bytes, count, at) : -1;
    if (bytes && length < 0) {
        // Closing a second descriptor releases the file's locks, so this is only for a file that is not open for reading.
        char link[32];
        snprintf(link, sizeof link, "/proc/self/fd/%d", file);
        int reader = open(link, O_RDONLY | O_CLOEXEC);
        length = pread(reader, bytes, count, at);
        if (reader >= 0) close(reader);
    }
    if (length > 0) log_entry(id, at, length, bytes);
    if (length < 0) control->logs_syncs = 0;
    free(bytes);
}

// Whether a write may go ahead. A negative `at` stands for the file's current position.
static int before_write(int file, const struct iovec *parts, int count, int64_t at) {
    if (!control || !(control->is_full || control->logs_syncs) || !is_data(file)) return 1;
    COUNT(disk_calls);
    if (control->is_full) {
        COUNT(writes_refused);
        errno = ENOSPC;
        return 0;
    }
    uint64_t id, size, length = 0;
    int flags = fcntl(file, F_GETFL);
    if (!identify(file, &id, &size)) return 1;
    for (int part = 0; part < count; part++) length += parts[part].iov_len;
    if (at < 0) at = lseek(file, 0, SEEK_CUR);
    if (flags & O_DSYNC) log_sync(id, UINT64_MAX);
    else if (!(flags & O_APPEND) && length > 0 && (uint64_t)at < size) log_old_bytes(file, id, at, length);
    return 1;
}

#define WRITE(name, parameters, arguments, ...) \
    ssize_t name parameters { \
        REAL(name); \
        return before_write(file, __VA_ARGS__) ? real arguments : -1; \
    }
#define ONE_PART &(struct iovec){NULL, count}, 1

WRITE(write, (int file, const void *bytes, size_t count), (file, bytes, count), ONE_PART, -1)
WRITE(writev, (int file, const struct iovec *parts, int count), (file, parts, count), parts, count, -1)
WRITE(pwrite, (int file, const void *bytes, size_t count, off_t at), (file, bytes, count, at), ONE_PART, at)
WRITE(pwrite64, (int file, const void *bytes, size_t count, off64_t at), (file, bytes, count, at), ONE_PART, at)
WRITE(pwritev, (int file, const struct iovec *parts, int count, off_t at), (file, parts, count, at), parts, count, at)
WRITE(pwritev64, (int file, const struct iovec *parts, int count, off64_t at), (file, parts, count, at), parts, count, at)

static int sync_file(int file, int (*real)(int)) {
    int is_watched = control && (control->sync_delay_ms || control->sync_fails || control->logs_syncs);
    if (!is_watched || !is_data(file)) return real(file);
    COUNT(disk_calls);
    if (control->sync_fails) {
        COUNT(syncs_failed);
        errno = EIO;
        return -1;
    }
    if (control->sync_delay_ms) {
        COUNT(syncs_delayed);
        /* In steps, so that a disk that hangs goes on when its fault ends. */
        for (int64_t left = control->sync_delay_ms; left > 0 && control->sync_delay_ms; left -= 100)
            usleep((left < 100 ? left : 100) * 1000);
    }
    uint64_t id, size;
    if (control->logs_syncs && identify(file, &id, &size)) log_sync(id, size);
    return real(file);
}

int fsync(int file) {
    REAL(fsync);
    return sync_file(file, real);
}

int fdatasync(int file) {
    REAL(fdatasync);
    return sync_file(file, real);
}

static void sync_everything(void) {
    if (control && control->logs_syncs) log_sync(0, UINT64_MAX);
}

void sync(void) {
    REAL(sync);
    sync_everything();
    real();
}

int syncfs(int file) {
    REAL(syncfs);
    sync_everything();
    return real(file);
}

int msync(void *address, size_t length, int flags) {
    REAL(msync);
    sync_everything();
    return real(address, length, flags);
}
