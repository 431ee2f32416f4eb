/* The extended attributes of a volume's files, including ACLs and those of overlay file systems that are stored in it. */
#include "volume.h"

#include <errno.h>
#include <linux/limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>

static char names[XATTR_LIST_MAX], value[XATTR_SIZE_MAX];

/* SELinux labels belong to the host, which gives them to new files itself. */
static bool is_copied(const char *name)
{
	return strcmp(name, "security.selinux") != 0;
}

/* A file of a running container may be gone. The next pass sees that. */
static size_t list_names(int fd, const char *name)
{
	ssize_t size = fd >= 0 ? flistxattr(fd, names, sizeof names) : llistxattr(name, names, sizeof names);
	if (size < 0 && errno != ENOTSUP && errno != ENOENT)
		report_fail(errno, name, "cannot list extended attributes");
	return size < 0 ? 0 : (size_t)size;
}

static int by_text(const void *a, const void *b)
{
	return strcmp(*(char *const *)a, *(char *const *)b);
}

char *read_xattrs(int fd, const char *name, uint32_t *size)
{
	*size = 0;
	size_t listed = list_names(fd, name), count = 0;
	if (listed == 0)
		return NULL;
	char **sorted = xmalloc(listed * sizeof *sorted), *all = NULL;
	for (char *n = names; n < names + listed; n += strlen(n) + 1)
		if (is_copied(n))
			sorted[count++] = n;
	qsort(sorted, count, sizeof *sorted, by_text);
	for (size_t i = 0; i < count; i++) {
		ssize_t got = fd >= 0 ? fgetxattr(fd, sorted[i], value, sizeof value) : lgetxattr(name, sorted[i], value, sizeof value);
		if (got < 0 && (errno == ENODATA || errno == ENOENT))
			continue;
		if (got < 0)
			report_fail(errno, name, "cannot read the extended attribute %s", sorted[i]);
		uint32_t length = (uint32_t)got;
		size_t name_bytes = strlen(sorted[i]) + 1, total = *size + name_bytes + sizeof length + length;
		if (total > VOLUME_XATTR_BYTES_MAX)
			report_fail(E2BIG, name, "more than %d bytes of extended attributes", VOLUME_XATTR_BYTES_MAX);
		all = xrealloc(all, total);
		char *at = mempcpy(all + *size, sorted[i], name_bytes);
		memcpy(mempcpy(at, &length, sizeof length), value, length);
		*size = (uint32_t)total;
	}
	free(sorted);
	return all;
}

void write_xattrs(int fd, const char *name, const char *xattrs, uint32_t size)
{
	/* A new file may have inherited its directory's default ACL. */
	size_t listed = list_names(fd, name);
	for (char *n = names; n < names + listed; n += strlen(n) + 1)
		if (is_copied(n) && (fd >= 0 ? fremovexattr(fd, n) : lremovexattr(name, n)) != 0 && errno != ENODATA)
			report_fail(errno, name, "cannot remove the extended attribute %s", n);
	for (size_t at = 0; at < size;) {
		const char *key = xattrs + at;
		uint32_t length;
		at += strnlen(key, size - at) + 1;
		if (at + sizeof length > size)
			report_fail(EPROTO, name, "truncated extended attributes");
		memcpy(&length, xattrs + at, sizeof length);
		at += sizeof length;
		if (length > size - at)
			report_fail(EPROTO, name, "truncated extended attributes");
		if ((fd >= 0 ? fsetxattr(fd, key, xattrs + at, length, 0) : lsetxattr(name, key, xattrs + at, length, 0)) != 0)
			report_fail(errno, name, "cannot set the extended attribute %s", key);
		at += length;
	}
}
