/* The system calls for the versions of a volume's source (docs/internals/project-data.md). */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

/* A container needs CAP_SYS_ADMIN to read or change an attribute of this namespace. */
#define VERSION_XATTR "trusted.shoal.source"

/* Prints a line for each directory: its version record, or nothing if it has none. */
int command_get_version(char **directories, int count)
{
	for (int i = 0; i < count; i++) {
		char record[4096];
		ssize_t size = lgetxattr(directories[i], VERSION_XATTR, record, sizeof record);
		if (size < 0 && errno != ENODATA && errno != ENOTSUP && errno != ENOENT && errno != ERANGE)
			report_fail(errno, directories[i], "cannot read the extended attribute " VERSION_XATTR);
		if (size > 0 && !memchr(record, '\n', (size_t)size))
			write_all(STDOUT_FILENO, record, (size_t)size, "the record");
		write_all(STDOUT_FILENO, "\n", 1, "the record");
	}
	return fputs("{}\n", stderr) < 0;
}

int command_set_version(const char *directory, const char *record)
{
	int fd = open(directory, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (fd < 0 || fsetxattr(fd, VERSION_XATTR, record, strlen(record), 0) != 0 || fsync(fd) != 0)
		report_fail(errno, directory, "cannot set the extended attribute " VERSION_XATTR);
	return fputs("{}\n", stderr) < 0;
}

int command_exchange(const char *first, const char *second)
{
	if (renameat2(AT_FDCWD, first, AT_FDCWD, second, RENAME_EXCHANGE) != 0)
		report_fail(errno, second, "cannot exchange two directories");
	return fputs("{}\n", stderr) < 0;
}
