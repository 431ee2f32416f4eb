/* Extended attributes, of files of all kinds. */
#include "layer.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>

void each_xattr(int fd, const char *path, xattr_callback *take, void *data)
{
	/* O_PATH descriptors have no f*xattr; the /proc name reaches the very file, links too. */
	char proc[64];
	snprintf(proc, sizeof proc, "/proc/self/fd/%d", fd);
	ssize_t size = listxattr(proc, NULL, 0);
	if (size <= 0)
		return;
	char *names = xmalloc((size_t)size);
	size = listxattr(proc, names, (size_t)size);
	if (size < 0)
		report_fail(errno, path, "cannot list extended attributes");
	for (char *n = names; n < names + size; n += strlen(n) + 1) {
		if (is_overlay_xattr(n))
			continue;
		ssize_t length = getxattr(proc, n, NULL, 0);
		char *value = length < 0 ? NULL : xmalloc((size_t)length + 1);
		length = value ? getxattr(proc, n, value, (size_t)length) : -1;
		if (length < 0)
			report_fail(errno, path, "cannot read the extended attribute %s", n);
		take(data, n, value, (size_t)length);
		free(value);
	}
	free(names);
}
