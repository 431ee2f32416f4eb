/* batch: runs the commands read from standard input, each in a process of its own, several at a time. This process is small, so each costs a
 * fork of a tenth of a millisecond. A large daemon that starts one by itself is held up for as long as a small layer takes to be unpacked.
 *
 *   request   struct request; the arguments, each with a zero byte at its end; the command's standard input
 *   response  struct reply; the end of what the command wrote to standard error
 *
 * Requests wait in the pipe while all slots are busy. What a command writes to standard output is lost.
 */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#define JOBS_MAX 8
#define WORDS_BYTES_MAX (4 * 1024 * 1024) /* images may have thousands of layers */
#define CHUNK_BYTES (128 * 1024)
#define REPORT_BYTES_MAX (64 * 1024)

struct request {
	uint32_t id, words_bytes, input_bytes;
};
struct reply {
	uint32_t id, status, report_bytes; /* status as in a shell: 128 + the signal number */
};

struct batch {
	struct job {
		pid_t pid; /* 0: a free slot */
		uint32_t id;
		int report;
	} jobs[JOBS_MAX];
	int jobs_max, running;
	int responses, sigchld; /* the real standard output; signalfd for SIGCHLD */
	command_runner *run;
};

/* False at the end of the stream, where `may_end`. */
static bool read_all(void *into, size_t size, bool may_end)
{
	for (size_t have = 0; have < size;) {
		ssize_t n = read(0, (char *)into + have, size - have);
		if (n < 0 && errno == EINTR)
			continue;
		if (n == 0 && have == 0 && may_end)
			return false;
		if (n <= 0)
			report_fail(n < 0 ? errno : EPIPE, NULL, "cannot read a request");
		have += (size_t)n;
	}
	return true;
}

static int new_memory(void)
{
	int fd = memfd_create("shoal-layer", MFD_CLOEXEC);
	if (fd < 0)
		report_fail(errno, NULL, "cannot create a file in memory");
	return fd;
}

static int take_input(uint32_t size)
{
	static char chunk[CHUNK_BYTES];
	int fd = new_memory();
	for (uint32_t left = size; left > 0;) {
		size_t n = left < sizeof chunk ? left : sizeof chunk;
		read_all(chunk, n, false);
		write_all(fd, chunk, n, "a command's input");
		left -= (uint32_t)n;
	}
	lseek(fd, 0, SEEK_SET);
	return fd;
}

static _Noreturn void run_command(const struct batch *b, char *words, size_t size, int input, int report, pid_t parent)
{
	/* b->responses stays open: EOF on it means that all commands have exited. */
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	if (getppid() != parent)
		_exit(1);
	sigset_t none;
	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, &none, NULL);
	if (dup2(input, 0) < 0 || dup2(report, 2) < 0)
		_exit(1);
	int argc = 1;
	for (size_t i = 0; i < size; i++)
		argc += !words[i];
	char **argv = xmalloc(((size_t)argc + 1) * sizeof *argv), **next = argv;
	*next++ = "shoal-layer";
	for (char *w = words; w < words + size; w += strlen(w) + 1)
		*next++ = w;
	*next = NULL;
	exit(b->run(argc, argv));
}

/* False when there are no more. */
static bool take_request(struct batch *b)
{
	struct request r;
	if (!read_all(&r, sizeof r, true))
		return false;
	if (r.words_bytes == 0 || r.words_bytes > WORDS_BYTES_MAX)
		report_fail(EINVAL, NULL, "a request with %u bytes of arguments", r.words_bytes);
	char *words = xmalloc(r.words_bytes);
	read_all(words, r.words_bytes, false);
	if (words[r.words_bytes - 1])
		report_fail(EINVAL, NULL, "a request whose last argument is not terminated");
	int input = take_input(r.input_bytes);
	struct job *j = b->jobs;
	while (j->pid)
		j++;
	*j = (struct job){ .id = r.id, .report = new_memory() };
	pid_t self = getpid();
	j->pid = fork();
	if (j->pid == 0)
		run_command(b, words, r.words_bytes, input, j->report, self);
	if (j->pid < 0)
		report_fail(errno, NULL, "cannot start a process");
	b->running++;
	close(input);
	free(words);
	return true;
}

static void respond(struct batch *b, struct job *j, int status)
{
	off_t end = lseek(j->report, 0, SEEK_END), begin = end > REPORT_BYTES_MAX ? end - REPORT_BYTES_MAX : 0;
	size_t size = (size_t)(end - begin);
	char *text = xmalloc(sizeof(struct reply) + size);
	if (pread(j->report, text + sizeof(struct reply), size, begin) != (ssize_t)size)
		report_fail(EIO, NULL, "cannot read what a command reported");
	struct reply r = { j->id, WIFEXITED(status) ? (uint32_t)WEXITSTATUS(status) : 128 + (uint32_t)WTERMSIG(status), (uint32_t)size };
	memcpy(text, &r, sizeof r);
	write_all(b->responses, text, sizeof r + size, "a response");
	free(text);
	close(j->report);
	j->pid = 0;
	b->running--;
}

static void reap(struct batch *b)
{
	struct signalfd_siginfo info;
	/* One signal may stand for several processes. */
	while (read(b->sigchld, &info, sizeof info) > 0)
		;
	int status;
	for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;)
		for (struct job *j = b->jobs; j < b->jobs + JOBS_MAX; j++)
			if (j->pid == pid)
				respond(b, j, status);
}

int command_batch(command_runner *run)
{
	long cpus = sysconf(_SC_NPROCESSORS_ONLN);
	struct batch b = { .run = run, .jobs_max = cpus < 2 ? 2 : cpus > JOBS_MAX ? JOBS_MAX : (int)cpus };
	sigset_t children;
	sigemptyset(&children);
	sigaddset(&children, SIGCHLD);
	sigprocmask(SIG_BLOCK, &children, NULL);
	b.sigchld = signalfd(-1, &children, SFD_CLOEXEC | SFD_NONBLOCK);
	b.responses = fcntl(1, F_DUPFD_CLOEXEC, 3);
	int nowhere = open("/dev/null", O_WRONLY | O_CLOEXEC);
	if (b.sigchld < 0 || b.responses < 0 || nowhere < 0 || dup2(nowhere, 1) < 0)
		report_fail(errno, NULL, "cannot set up the batch process");
	for (bool is_open = true; is_open || b.running > 0;) {
		struct pollfd p[] = { { b.sigchld, POLLIN, 0 }, { is_open && b.running < b.jobs_max ? 0 : -1, POLLIN, 0 } };
		if (poll(p, 2, -1) < 0 && errno != EINTR)
			report_fail(errno, NULL, "cannot wait");
		if (p[0].revents)
			reap(&b);
		if (p[1].revents)
			is_open = take_request(&b);
	}
	fputs("{}\n", stderr);
	return 0;
}
