/*
 * list: every entry of a tree, with the metadata that shows whether it has changed. Depth first, with names in byte
 * order. The reader may modify entries that it has received: only those that vanish meanwhile are left out.
 */
#include "layer.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define OUT_BUFFER (1024 * 1024)

struct names {
	char **all;
	size_t count, capacity;
};

static int by_bytes(const void *a, const void *b)
{
	return strcmp(*(char *const *)a, *(char *const *)b);
}

static bool is_gone(int error)
{
	return error == ENOENT || error == ENOTDIR || error == ELOOP || error == ESTALE;
}

/* Closes the descriptor. */
static struct names read_names(int fd, const char *dir)
{
	struct names n = { 0 };
	DIR *d = fdopendir(fd);
	if (!d)
		report_fail(errno, dir, "cannot read a directory");
	for (struct dirent *e; (e = next_entry(d)) != NULL;) {
		if (n.count == n.capacity)
			n.all = xrealloc(n.all, (n.capacity = n.capacity * 2 + 64) * sizeof *n.all);
		n.all[n.count++] = xstrdup(e->d_name);
	}
	if (errno && !is_gone(errno))
		report_fail(errno, dir, "cannot read a directory");
	closedir(d);
	if (n.count > 0)
		qsort(n.all, n.count, sizeof *n.all, by_bytes);
	return n;
}

/* One descriptor at a time: the depth of a tree is unbounded. */
static unsigned long long list_dir(int root, const char *dir)
{
	int fd = open_in_root(root, dir, O_RDONLY | O_DIRECTORY | O_NOFOLLOW);
	if (fd < 0 && *dir && is_gone(errno))
		return 0;
	if (fd < 0)
		report_fail(errno, dir, "cannot read a directory");
	struct names names = read_names(fcntl(fd, F_DUPFD_CLOEXEC, 3), dir);
	unsigned long long entries = 0;
	for (size_t i = 0; i < names.count; i++) {
		struct stat st;
		static char target[PATH_MAX]; /* static, since the recursion may be thousands deep */
		char *name = names.all[i];
		ssize_t n = 0;
		if (fd < 0)
			fd = open_in_root(root, dir, O_RDONLY | O_DIRECTORY | O_NOFOLLOW);
		int result = fd < 0 ? -1 : fstatat(fd, name, &st, AT_SYMLINK_NOFOLLOW);
		if (result == 0 && S_ISLNK(st.st_mode))
			result = (n = readlinkat(fd, name, target, sizeof target)) < 0 ? -1 : 0;
		if (result != 0 && !is_gone(errno))
			report_fail(errno, name, "cannot stat an entry");
		if (result == 0) {
			char *path = *dir ? xasprintf("%s/%s", dir, name) : xstrdup(name);
			printf("%u %llu %lld %ld %llu%c%s%c%.*s%c", st.st_mode, (unsigned long long)st.st_size, (long long)st.st_mtim.tv_sec,
			       st.st_mtim.tv_nsec, (unsigned long long)st.st_ino, 0, path, 0, (int)n, target, 0);
			entries++;
			if (S_ISDIR(st.st_mode)) {
				close(fd);
				fd = -1;
				entries += list_dir(root, path);
			}
			free(path);
		}
		free(name);
	}
	free(names.all);
	if (fd >= 0)
		close(fd);
	return entries;
}

/* Each entry on stdout: "MODE SIZE SECONDS NANOSECONDS INODE", its path, and a link's target, with a NUL after each. */
int command_list(const char *root)
{
	int fd = open(root, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		report_fail(errno, root, "cannot open a directory");
	setvbuf(stdout, NULL, _IOFBF, OUT_BUFFER);
	unsigned long long entries = list_dir(fd, "");
	if (fflush(stdout) != 0)
		report_fail(errno, root, "cannot write the list");
	fprintf(stderr, "{\"entries\":%llu}\n", entries);
	return 0;
}
