/* The buffered standard output of `send`, and standard input of `receive`. */
#include "volume.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#define STREAM_BUFFER (4 * VOLUME_BLOCK)

/* A process uses only one direction. */
static char buffer[STREAM_BUFFER];
static size_t begin, end;

void stream_flush(void)
{
	write_all(STDOUT_FILENO, buffer, end, "the volume's data");
	end = 0;
}

void stream_put(const void *data, size_t size)
{
	if (end + size > sizeof buffer)
		stream_flush();
	if (size > sizeof buffer)
		write_all(STDOUT_FILENO, data, size, "the volume's data");
	else if (size > 0) {
		memcpy(buffer + end, data, size);
		end += size;
	}
}

void stream_put_op(enum volume_op op)
{
	uint8_t byte = (uint8_t)op;
	stream_put(&byte, 1);
}

void stream_put_text(const char *text)
{
	uint32_t length = (uint32_t)strlen(text);
	stream_put(&length, sizeof length);
	stream_put(text, length);
}

const char *stream_take(size_t size)
{
	if (begin + size > sizeof buffer) {
		memmove(buffer, buffer + begin, end - begin);
		end -= begin;
		begin = 0;
	}
	while (end - begin < size) {
		ssize_t n = read(STDIN_FILENO, buffer + end, sizeof buffer - end);
		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
			report_fail(n < 0 ? errno : EPIPE, NULL, "the volume's data ended early");
		end += (size_t)n;
	}
	begin += size;
	return buffer + begin - size;
}

void stream_get(void *data, size_t size)
{
	for (size_t at = 0; at < size; at += VOLUME_BLOCK) {
		size_t n = size - at < VOLUME_BLOCK ? size - at : VOLUME_BLOCK;
		memcpy((char *)data + at, stream_take(n), n);
	}
}

char *stream_get_text(size_t size_max)
{
	uint32_t length;
	stream_get(&length, sizeof length);
	if (length > size_max)
		report_fail(EPROTO, NULL, "a name of %u bytes", length);
	char *text = xmalloc((size_t)length + 1);
	stream_get(text, length);
	text[length] = 0;
	return text;
}
