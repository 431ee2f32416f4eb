/* compare: whether the files of a merged tree have the digests that come on stdin, each as "sha256:HEX PATH" and a zero byte. */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { READ_BYTES = 256 * 1024 };

/* False if the path is no regular file. */
static bool digest_file(int root, const char *path, char text[DIGEST_TEXT])
{
	static char buffer[READ_BYTES];
	/* Opening a pipe must not wait. */
	int fd = open_in_root(root, path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
	if (fd < 0 && errno != ENOENT && errno != ENOTDIR && errno != ELOOP && errno != ENAMETOOLONG)
		report_fail(errno, path, "cannot open the file");
	if (fd < 0)
		return false;
	struct stat st;
	bool is_file = fstat(fd, &st) == 0 && S_ISREG(st.st_mode);
	struct digest d;
	digest_start(&d);
	for (ssize_t n; is_file && d.bytes < (uint64_t)st.st_size && (n = read(fd, buffer, sizeof buffer)) != 0;) {
		if (n < 0)
			report_fail(errno, path, "cannot read the file");
		digest_add(&d, buffer, (size_t)n);
	}
	digest_end(&d, text);
	close(fd);
	return is_file;
}

int command_compare(const struct overlayfs *spec)
{
	int root = overlay_open(spec);
	char *line = NULL, actual[DIGEST_TEXT];
	for (size_t capacity = 0; getdelim(&line, &capacity, '\0', stdin) > 0;) {
		char *path = strchr(line, ' ');
		if (!path)
			report_fail(EINVAL, line, "not a digest and a path");
		*path++ = '\0';
		if (!digest_file(root, path, actual) || strcmp(actual, line) != 0)
			report_fail(ESTALE, path, "the file differs");
	}
	if (ferror(stdin))
		report_fail(errno, NULL, "cannot read the digests");
	free(line);
	return fputs("{}\n", stderr) < 0;
}
