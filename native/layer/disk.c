/* sync, flush, remove: operations on whole trees and files. */
#include "layer.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

#define FLUSHED_TOGETHER 256

long long monotonic_ms(void)
{
	struct timespec now;
	(void)clock_gettime(CLOCK_MONOTONIC, &now);
	return now.tv_sec * 1000LL + now.tv_nsec / 1000000;
}

int command_sync(const char *root)
{
	long long began_ms = monotonic_ms();
	int fd = open(root, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0 || syncfs(fd) != 0)
		report_fail(errno, root, "cannot sync the file system");
	fprintf(stderr, "{\"elapsedMs\":%lld}\n", monotonic_ms() - began_ms);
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

/* Clears what `chattr +i` and `chattr +a` have set. Returns whether there was such a flag. */
static bool make_mutable(int dir, const char *name)
{
	struct stat st;
	if (fstatat(dir, name, &st, AT_SYMLINK_NOFOLLOW) != 0 || !(S_ISREG(st.st_mode) || S_ISDIR(st.st_mode)))
		return false;
	int fd = openat(dir, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC), flags = 0;
	if (fd < 0)
		return false;
	bool has_flag = ioctl(fd, FS_IOC_GETFLAGS, &flags) == 0 && (flags & (FS_IMMUTABLE_FL | FS_APPEND_FL));
	flags &= ~(FS_IMMUTABLE_FL | FS_APPEND_FL);
	bool is_cleared = has_flag && ioctl(fd, FS_IOC_SETFLAGS, &flags) == 0;
	close(fd);
	return is_cleared;
}

/* Removes a file or an empty directory. Returns 0, or the error. */
static int remove_entry(int dir, const char *name)
{
	int error = unlinkat(dir, name, 0) == 0 ? 0 : errno;
	if (error == EPERM && (make_mutable(dir, name) || make_mutable(dir, ".")))
		return remove_entry(dir, name);
	if (error == EISDIR)
		error = unlinkat(dir, name, AT_REMOVEDIR) == 0 ? 0 : errno;
	return error == ENOENT ? 0 : error == EEXIST ? ENOTEMPTY : error;
}

/* Removes what is in a subdirectory of `top`, or moves it up. Returns whether it has changed anything. */
static bool flatten(int top, const char *directory)
{
	static unsigned long moved;
	int fd = openat(top, directory, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	DIR *d = fd < 0 ? NULL : fdopendir(fd);
	if (!d)
		report_fail(errno, directory, "cannot read a directory");
	bool has_changed = false;
	for (struct dirent *e; (e = next_entry(d)) != NULL;) {
		int error = remove_entry(fd, e->d_name);
		if (error != 0 && error != ENOTEMPTY)
			report_fail(error, e->d_name, "cannot remove a file");
		while (error == ENOTEMPTY || error == EEXIST) {
			char name[48];
			snprintf(name, sizeof name, ".shoal-removing-%lu", moved++);
			error = renameat2(fd, e->d_name, top, name, RENAME_NOREPLACE) == 0 ? 0 : errno;
		}
		/* On a full disk a rename can fail until other files are gone. */
		has_changed |= error == 0;
	}
	closedir(d);
	return has_changed;
}

/* Flattens while it goes: a container can make trees deeper than any path or stack is long. */
static void empty_directory(const char *root, int top)
{
	for (bool has_changed = true; has_changed;) {
		has_changed = false;
		DIR *d = fdopendir(openat(top, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
		if (!d)
			report_fail(errno, root, "cannot read a directory");
		for (struct dirent *e; (e = next_entry(d)) != NULL;) {
			int error = remove_entry(top, e->d_name);
			if (error == ENOTEMPTY) {
				has_changed |= flatten(top, e->d_name);
				error = remove_entry(top, e->d_name);
			}
			if (error != 0 && error != ENOTEMPTY)
				report_fail(error, e->d_name, "cannot remove a file");
			has_changed |= error == 0;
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
