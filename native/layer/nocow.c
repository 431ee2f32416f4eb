/* nocow, nocow-convert: a sized volume's image on a btrfs data root (docs/internals/volumes.md, "Reserved space"). */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

enum { BUFFER_BYTES = 1 << 20, PATH_BYTES = 40 };

static const char IMAGE[] = "volume.img", CONVERTED[] = "volume.img.new";

/* btrfs accepts the attribute only for an empty file. Returns whether the file is overwritten in place. */
static bool set_nocow(int fd, const char *path)
{
	struct statfs fs;
	struct stat st;
	int flags = 0;
	if (fd < 0 || fstatfs(fd, &fs) != 0 || fstat(fd, &st) != 0)
		report_fail(errno, path, "cannot open the image");
	if ((uint32_t)fs.f_type != BTRFS_SUPER_MAGIC)
		return true;
	if (ioctl(fd, FS_IOC_GETFLAGS, &flags) != 0)
		report_fail(errno, path, "cannot read the attributes of the image");
	if ((flags & FS_NOCOW_FL) || st.st_size > 0)
		return (flags & FS_NOCOW_FL) != 0;
	/* These are inherited from the directory, and have to be cleared by a call of their own. */
	flags &= ~(FS_COMPR_FL | FS_NOCOMP_FL);
	if (ioctl(fd, FS_IOC_SETFLAGS, &flags) != 0 || ioctl(fd, FS_IOC_SETFLAGS, &(int){ flags | FS_NOCOW_FL }) != 0)
		report_fail(errno, path, "cannot turn off copy-on-write for the image");
	return true;
}

int command_nocow(const char *source)
{
	bool is_nocow = set_nocow(open(source, O_RDONLY | O_CLOEXEC), source);
	return fprintf(stderr, "{\"isCopyOnWrite\":%s}\n", is_nocow ? "false" : "true") < 0;
}

/* copy_file_range could share the extents. */
static void copy_data(int from, int to, const char *path)
{
	char *buffer = xmalloc(BUFFER_BYTES);
	for (off_t at = lseek(from, 0, SEEK_DATA); at >= 0; at = lseek(from, at, SEEK_DATA)) {
		ssize_t count = pread(from, buffer, BUFFER_BYTES, at);
		if (count <= 0 || lseek(to, at, SEEK_SET) < 0)
			report_fail(count == 0 ? EIO : errno, path, "cannot read the image");
		write_all(to, buffer, (size_t)count, path);
		at += count;
	}
	if (errno != ENXIO)
		report_fail(errno, path, "cannot read the image");
	free(buffer);
}

/* The new file has no name until it is complete and on disk. */
int command_nocow_convert(const char *directory)
{
	int parent = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	int from = parent < 0 ? -1 : openat(parent, IMAGE, O_RDONLY | O_CLOEXEC);
	if (set_nocow(from, directory))
		return fputs("{}\n", stderr) < 0;
	/* Its loop device would have the lock. */
	if (flock(from, LOCK_EX | LOCK_NB) != 0)
		report_fail(EBUSY, directory, "the volume is mounted");
	(void)unlinkat(parent, CONVERTED, 0);
	int to = openat(parent, ".", O_TMPFILE | O_WRONLY | O_CLOEXEC, 0600);
	(void)set_nocow(to, directory);
	if (fallocate(to, 0, 0, lseek(from, 0, SEEK_END)) != 0)
		report_fail(errno, directory, "cannot allocate a second image");
	copy_data(from, to, directory);
	char unnamed[PATH_BYTES];
	(void)snprintf(unnamed, sizeof unnamed, "/proc/self/fd/%d", to);
	if (syncfs(to) != 0 || linkat(AT_FDCWD, unnamed, parent, CONVERTED, AT_SYMLINK_FOLLOW) != 0 || fsync(to) != 0 ||
	    renameat(parent, CONVERTED, parent, IMAGE) != 0 || syncfs(parent) != 0)
		report_fail(errno, directory, "cannot replace the image");
	return fputs("{}\n", stderr) < 0;
}
