/*
 * Reads a registry's response to a request of the daemon directly from the socket, so that layer data never passes
 * through the daemon. The daemon writes whatever is missing to standard input, from the last reported offset.
 *
 * Progress goes to standard output: a line with the blob's offset at intervals, the last one followed by " end".
 */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>
#include <unistd.h>

#define CONNECTION 3
#define HEAD_MAX (16 * 1024)
#define PROGRESS_INTERVAL_MS 100
/* SO_RCVLOWAT, in bytes. */
#define BATCH (128 * 1024)

static int64_t now_ms(void)
{
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return (int64_t)t.tv_sec * 1000 + t.tv_nsec / 1000000;
}

void response_expect(struct response *a, uint64_t at, uint64_t size, int idle_ms)
{
	*a = (struct response){ .fd = CONNECTION, .at = at, .size = size, .idle_ms = idle_ms };
	fcntl(a->fd, F_SETFD, FD_CLOEXEC);
}

/* 0 on EOF, a broken connection or the idle timeout. When it blocks, it waits for `batch` bytes. */
static size_t receive(const struct response *a, unsigned char *buffer, size_t size, int batch)
{
	for (bool is_late = false;;) {
		ssize_t n = recv(a->fd, buffer, size, MSG_DONTWAIT);
		if (n >= 0)
			return (size_t)n;
		if (errno == EINTR)
			continue;
		if (errno != EAGAIN || is_late)
			return 0;
		setsockopt(a->fd, SOL_SOCKET, SO_RCVLOWAT, &batch, sizeof batch);
		struct pollfd p = { .fd = a->fd, .events = POLLIN };
		is_late = poll(&p, 1, a->idle_ms) == 0;
	}
}

/* The value of a header line, if it has this name. */
static const char *field(const char *line, const char *name)
{
	size_t length = strlen(name);
	if (strncasecmp(line, name, length) != 0 || line[length] != ':')
		return NULL;
	return line + length + 1 + strspn(line + length + 1, " \t");
}

/* Whether the response is the blob from the requested offset to its end, without any encoding. */
static bool is_wanted(const struct response *a, char *head)
{
	char *rest, *line = strtok_r(head, "\r\n", &rest), *end;
	unsigned status = 0;
	if (!line || sscanf(line, "HTTP/1.%*1u %3u", &status) != 1 || status != (a->at > 0 ? 206 : 200))
		return false;
	bool has_length = false, has_range = a->at == 0;
	while ((line = strtok_r(NULL, "\r\n", &rest))) {
		const char *value;
		if ((value = field(line, "content-length")))
			has_length = strtoull(value, &end, 10) == a->size - a->at && end > value;
		else if ((value = field(line, "content-range")))
			has_range = strncasecmp(value, "bytes ", 6) == 0 && strtoull(value + 6, &end, 10) == a->at && *end == '-';
		else if (field(line, "transfer-encoding") || ((value = field(line, "content-encoding")) && strcasecmp(value, "identity") != 0))
			return false;
	}
	return has_length && has_range;
}

/* Reads the headers. Returns the number of blob bytes that followed them; -1 for an unexpected response. */
static ssize_t begin(const struct response *a, unsigned char *buffer, size_t size)
{
	size_t have = 0;
	while (have < HEAD_MAX && have < size) {
		size_t n = receive(a, buffer + have, size - have, 1);
		if (n == 0)
			return -1;
		have += n;
		unsigned char *end = memmem(buffer, have, "\r\n\r\n", 4);
		if (!end)
			continue;
		char *head = strndup((char *)buffer, (size_t)(end - buffer));
		bool is_good = head && is_wanted(a, head);
		free(head);
		have -= (size_t)(end + 4 - buffer);
		memmove(buffer, end + 4, have);
		return is_good && have <= a->size - a->at ? (ssize_t)have : -1;
	}
	return -1;
}

static void report_progress(struct response *a, const char *more)
{
	a->reported_ms = now_ms();
	char line[64];
	int n = snprintf(line, sizeof line, "%llu%s\n", (unsigned long long)a->at, more);
	write_all(1, line, (size_t)n, "the progress");
}

size_t response_read(struct response *a, unsigned char *buffer, size_t size)
{
	if (a->fd < 0)
		return 0;
	ssize_t n = 0;
	if (!a->has_begun) {
		a->has_begun = true;
		n = begin(a, buffer, size);
	}
	uint64_t left = a->size - a->at;
	if (n == 0)
		n = (ssize_t)receive(a, buffer, left < size ? (size_t)left : size, left < BATCH ? (int)left : BATCH);
	if (n > 0)
		a->at += (uint64_t)n;
	if (n > 0 && a->at < a->size) {
		if (now_ms() - a->reported_ms >= PROGRESS_INTERVAL_MS)
			report_progress(a, "");
		return (size_t)n;
	}
	close(a->fd);
	a->fd = -1;
	report_progress(a, " end");
	return n > 0 ? (size_t)n : 0;
}
