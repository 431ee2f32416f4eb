/* unchanged: whether a subvolume is still the same as a snapshot of it (docs/internals/standby.md, "An unchanged volume"). */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/btrfs.h>
#include <linux/btrfs_tree.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum { UUID_TEXT_BYTES = 37 };

static int open_subvolume(const char *path)
{
	int fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (fd < 0)
		report_fail(errno, path, "cannot open the subvolume");
	return fd;
}

static struct btrfs_ioctl_get_subvol_info_args read_info(int fd)
{
	struct btrfs_ioctl_get_subvol_info_args info = { 0 };
	/* Some kernels, such as 6.1 and 6.12, return 1 from this ioctl when it succeeds. */
	if (ioctl(fd, BTRFS_IOC_GET_SUBVOL_INFO, &info) < 0)
		report_fail(errno, NULL, "cannot read the state of a subvolume");
	return info;
}

/*
 * A snapshot copies `ctransid`, the last transaction that has updated an inode. `generation` is the last committed one that
 * has changed any block of the tree. The snapshot has all changes up to its own transaction, `otransid`.
 */
static bool is_same(int source, const struct btrfs_ioctl_get_subvol_info_args *snapshot)
{
	struct btrfs_ioctl_get_subvol_info_args info = read_info(source);
	return (snapshot->flags & BTRFS_ROOT_SUBVOL_RDONLY) && memcmp(snapshot->parent_uuid, info.uuid, BTRFS_UUID_SIZE) == 0 &&
	       info.ctransid == snapshot->ctransid && info.generation <= snapshot->otransid;
}

/* Whether the file system has reserved space for data in the page cache. False if sysfs does not say. */
static bool has_unwritten_data(int fd)
{
	struct btrfs_ioctl_fs_info_args fs = { 0 };
	if (ioctl(fd, BTRFS_IOC_FS_INFO, &fs) < 0)
		return false;
	char uuid[UUID_TEXT_BYTES], first = '0';
	for (size_t i = 0, at = 0; i < BTRFS_FSID_SIZE; i++)
		at += (size_t)snprintf(uuid + at, sizeof uuid - at, i == 4 || i == 6 || i == 8 || i == 10 ? "-%02x" : "%02x", fs.fsid[i]);
	char *path = xasprintf("/sys/fs/btrfs/%s/allocation/data/bytes_may_use", uuid);
	int counter = open(path, O_RDONLY | O_CLOEXEC);
	free(path);
	return counter >= 0 && read(counter, &first, 1) == 1 && first != '0';
}

int command_unchanged(const char *source, const char *snapshot)
{
	int fd = open_subvolume(source);
	struct btrfs_ioctl_get_subvol_info_args info = read_info(open_subvolume(snapshot));
	/* Most changes show without the flush, which would be one more commit before the snapshot. */
	bool is_unchanged = is_same(fd, &info) && !has_unwritten_data(fd) && !has_subvolumes(fd, source);
	if (is_unchanged && syncfs(fd) != 0)
		report_fail(errno, source, "cannot sync the file system");
	return fprintf(stderr, "{\"isUnchanged\":%s}\n", is_unchanged && is_same(fd, &info) ? "true" : "false") < 0;
}
