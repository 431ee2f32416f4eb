/* sync, flush, remove: operations on whole trees and files. */
#include "layer.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#define FLUSHED_TOGETHER 256

int command_sync(const char *root)
{
	int fd = open(root, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0 || syncfs(fd) != 0)
		report_fail(errno, root, "cannot sync the file system");
	fprintf(stderr, "{}\n");
	return 0;
}

/* A writeback error is reported only once: if it were ignored here, fsync would not see it. */
static void write_out(int fd, unsigned int how, const char *path)
{
	if (sync_file_range(fd, 0, 0, how) != 0 && errno != ENOSYS && errno != ESPIPE)
		report_fail(errno, path, "cannot write a file to the disk");
}

/* A journal commit for one file covers all whose data is on disk, so the data of all is written first. */
static void flush_some(char **paths, int count)
{
	int files[FLUSHED_TOGETHER];
	for (int i = 0; i < count; i++) {
		files[i] = open(paths[i], O_RDONLY | O_CLOEXEC);
		if (files[i] < 0 && errno != ENOENT)
			report_fail(errno, paths[i], "cannot open a file");
		if (files[i] >= 0)
			write_out(files[i], SYNC_FILE_RANGE_WRITE, paths[i]);
	}
	for (int i = 0; i < count; i++)
		if (files[i] >= 0)
			write_out(files[i], SYNC_FILE_RANGE_WRITE_AND_WAIT, paths[i]);
	for (int i = 0; i < count; i++)
		if (files[i] >= 0 && (fsync(files[i]) != 0 || close(files[i]) != 0))
			report_fail(errno, paths[i], "cannot flush a file");
}

int command_flush(char **paths, int count)
{
	for (int at = 0; at < count; at += FLUSHED_TOGETHER)
		flush_some(paths + at, count - at < FLUSHED_TOGETHER ? count - at : FLUSHED_TOGETHER);
	fprintf(stderr, "{}\n");
	return 0;
}

/* Flattens while it goes: a container can make trees deeper than any path or stack is long. */
static void empty_directory(const char *root, int top)
{
	static unsigned long moved;
	for (bool again = true; again;) {
		again = false;
		DIR *d = fdopendir(openat(top, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
		if (!d)
			report_fail(errno, root, "cannot read a directory");
		for (struct dirent *e; (e = next_entry(d)) != NULL;) {
			again = true;
			if (unlinkat(top, e->d_name, 0) == 0 || errno == ENOENT)
				continue;
			if (errno != EISDIR)
				report_fail(errno, e->d_name, "cannot remove a file");
			if (unlinkat(top, e->d_name, AT_REMOVEDIR) == 0)
				continue;
			int fd = openat(top, e->d_name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
			DIR *sub = fd < 0 ? NULL : fdopendir(fd);
			if (!sub)
				report_fail(errno, e->d_name, "cannot read a directory");
			for (struct dirent *c; (c = next_entry(sub)) != NULL;) {
				if (unlinkat(fd, c->d_name, 0) == 0 || unlinkat(fd, c->d_name, AT_REMOVEDIR) == 0)
					continue;
				char name[48];
				do
					snprintf(name, sizeof name, ".shoal-removing-%lu", moved++);
				while (renameat2(fd, c->d_name, top, name, RENAME_NOREPLACE) != 0 && errno == EEXIST);
			}
			closedir(sub);
			if (unlinkat(top, e->d_name, AT_REMOVEDIR) != 0 && errno != ENOTEMPTY)
				report_fail(errno, e->d_name, "cannot remove a directory");
		}
		closedir(d);
	}
}

int command_remove(char **roots, int count)
{
	for (int i = 0; i < count; i++) {
		int top = open(roots[i], O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
		if (top < 0 && errno == ENOENT)
			continue;
		if (top < 0)
			report_fail(errno, roots[i], "cannot open a directory");
		for (int tries = 1;; tries++) {
			empty_directory(roots[i], top);
			if (rmdir(roots[i]) == 0 || errno == ENOENT)
				break;
			/* Another process may just have created a file there, such as a log's compressor. */
			if (errno != ENOTEMPTY || tries == 10)
				report_fail(errno, roots[i], "cannot remove a directory");
		}
		close(top);
	}
	fprintf(stderr, "{}\n");
	return 0;
}
