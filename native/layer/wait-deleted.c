/* wait-deleted: waits until btrfs has freed the deleted subvolumes (docs/internals/volumes.md, "Pauses"). */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/btrfs.h>
#include <linux/btrfs_tree.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum { POLL_US = 5000 };

/* A deleted subvolume has an orphan item in the root tree until the cleaner thread has freed it. */
static bool has_deleted(int fd, const char *root)
{
	struct btrfs_ioctl_search_args args = { .key = {
		.tree_id = BTRFS_ROOT_TREE_OBJECTID,
		.min_objectid = BTRFS_ORPHAN_OBJECTID, .max_objectid = BTRFS_ORPHAN_OBJECTID,
		.min_type = BTRFS_ORPHAN_ITEM_KEY, .max_type = BTRFS_ORPHAN_ITEM_KEY,
		.max_offset = UINT64_MAX, .max_transid = UINT64_MAX, .nr_items = 1,
	} };
	if (ioctl(fd, BTRFS_IOC_TREE_SEARCH, &args) < 0)
		report_fail(errno, root, "cannot list the deleted subvolumes");
	return args.key.nr_items > 0;
}

/* Unlike `btrfs subvolume sync`, this wakes the cleaner, polls more often than once a second, and has a timeout, which is no error. */
int command_wait_deleted(const char *root, int timeout_ms)
{
	long long began_ms = monotonic_ms();
	int fd = open(root, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0 || (has_deleted(fd, root) && ioctl(fd, BTRFS_IOC_SYNC, NULL) < 0))
		report_fail(errno, root, "cannot sync the file system");
	while (has_deleted(fd, root) && monotonic_ms() - began_ms < timeout_ms)
		usleep(POLL_US);
	return fprintf(stderr, "{\"elapsedMs\":%lld}\n", monotonic_ms() - began_ms) < 0;
}
