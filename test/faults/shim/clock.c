// A wall clock that can be set for one server: the seconds in the file "pawl-clock" of its working directory are added, by all
// processes of the server from the same instant on.
#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static volatile long *ahead; // the file, once it is there

static long seconds(void) {
	static volatile long polled;
	if (!ahead) {
		struct timespec t;
		syscall(SYS_clock_gettime, CLOCK_MONOTONIC, &t);
		long ms = t.tv_sec * 1000 + t.tv_nsec / 1000000;
		if (ms - polled < 20) return 0;
		polled = ms;
		int f = open("pawl-clock", O_RDONLY | O_CLOEXEC);
		if (f < 0) return 0;
		// A file that was just created is empty, and to read its mapping would be a SIGBUS.
		void *m = lseek(f, 0, SEEK_END) <= 0 ? MAP_FAILED : mmap(0, sizeof *ahead, PROT_READ, MAP_SHARED, f, 0);
		close(f);
		if (m == MAP_FAILED) return 0;
		ahead = m;
	}
	return *ahead;
}

int clock_gettime(clockid_t id, struct timespec *t) {
	int r = syscall(SYS_clock_gettime, id, t);
	if (r == 0 && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE)) t->tv_sec += seconds();
	return r;
}

int gettimeofday(struct timeval *restrict v, void *restrict zone) {
	struct timespec t;
	clock_gettime(CLOCK_REALTIME, &t);
	v->tv_sec = t.tv_sec;
	v->tv_usec = t.tv_nsec / 1000;
	return 0;
}

time_t time(time_t *out) {
	struct timespec t;
	clock_gettime(CLOCK_REALTIME, &t);
	if (out) *out = t.tv_sec;
	return t.tv_sec;
}
