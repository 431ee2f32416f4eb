/* empty-snapshot: truncates the fragmented files of a snapshot in small steps (docs/internals/restore-points.md, "Deletion"). */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/btrfs.h>
#include <linux/btrfs_tree.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

/* How many extents one commit frees. */
enum { STEP_EXTENTS = 2048 };
/* The kernel frees fewer changed extents than these quickly enough by itself, in a snapshot and in one file. */
enum { SNAPSHOT_EXTENTS_MIN = 32768, FILE_EXTENTS_MIN = 128 };
enum { SEARCH_BYTES = 256 * 1024 };

/* An iterator over the file extents of one subvolume. */
struct extents {
	int subvolume;
	struct btrfs_ioctl_search_args_v2 *search;
	size_t position;
	/* The inode and the file offset of the present extent. */
	struct btrfs_ioctl_search_header item;
};

struct numbers {
	uint64_t *values;
	size_t count;
};

static void append(struct numbers *list, uint64_t value)
{
	/* The capacity is the next power of two. */
	if ((list->count & (list->count - 1)) == 0)
		list->values = xrealloc(list->values, 2 * (list->count + 1) * sizeof *list->values);
	list->values[list->count++] = value;
}

/* Lists the extents of a range of inodes. The kernel skips the blocks of metadata that were last written before `min_transid`. */
static struct extents list_extents(int subvolume, uint64_t first_inode, uint64_t last_inode, uint64_t min_transid)
{
	struct extents list = { .subvolume = subvolume, .search = xmalloc(sizeof *list.search + SEARCH_BYTES) };
	list.search->buf_size = SEARCH_BYTES;
	list.search->key = (struct btrfs_ioctl_search_key){
		.min_objectid = first_inode, .max_objectid = last_inode,
		.min_type = BTRFS_EXTENT_DATA_KEY, .max_type = BTRFS_EXTENT_DATA_KEY,
		.max_offset = UINT64_MAX, .min_transid = min_transid, .max_transid = UINT64_MAX,
	};
	return list;
}

/* Advances to the next extent. At the end, it frees the iterator and returns false. */
static bool next_extent(struct extents *list)
{
	struct btrfs_ioctl_search_key *key = &list->search->key;
	do {
		if (key->nr_items == 0) {
			key->nr_items = UINT32_MAX;
			list->position = 0;
			if (ioctl(list->subvolume, BTRFS_IOC_TREE_SEARCH_V2, list->search) < 0)
				report_fail(errno, NULL, "cannot list the extents");
			if (key->nr_items == 0) {
				free(list->search);
				return false;
			}
		}
		memcpy(&list->item, (char *)list->search->buf + list->position, sizeof list->item);
		list->position += sizeof list->item + list->item.len;
		key->nr_items--;
		/* The next search begins after this item. */
		key->min_objectid = list->item.objectid;
		key->min_offset = list->item.offset + 1;
		key->min_type = list->item.type + (key->min_offset == 0);
	} while (list->item.type != BTRFS_EXTENT_DATA_KEY);
	return true;
}

/* Returns the inodes with many extents in blocks that the snapshot no longer shares, or none if there are few in all. */
static struct numbers changed_inodes(int live, uint64_t snapshot_transid)
{
	struct numbers inodes = { 0 };
	struct extents list = list_extents(live, BTRFS_FIRST_FREE_OBJECTID, BTRFS_LAST_FREE_OBJECTID, snapshot_transid + 1);
	uint64_t inode = 0, in_file = 0, total = 0;
	for (; next_extent(&list); total++) {
		in_file = list.item.objectid == inode ? in_file + 1 : 1;
		inode = list.item.objectid;
		if (in_file == FILE_EXTENTS_MIN)
			append(&inodes, inode);
	}
	if (total < SNAPSHOT_EXTENTS_MIN)
		inodes.count = 0;
	return inodes;
}

/* Returns -1 if the snapshot has no such regular file, or if the file is immutable. The kernel then frees it with the rest. */
static int open_inode(int snapshot, uint64_t inode)
{
	struct btrfs_ioctl_ino_lookup_args lookup = { .objectid = inode };
	struct stat root, file;
	if (ioctl(snapshot, BTRFS_IOC_INO_LOOKUP, &lookup) < 0 || lookup.name[0] == 0)
		return -1;
	/* The path ends with a slash. */
	lookup.name[strlen(lookup.name) - 1] = 0;
	if (fstat(snapshot, &root) < 0 || fstatat(snapshot, lookup.name, &file, AT_SYMLINK_NOFOLLOW) < 0)
		return -1;
	/* Each subvolume has its own device number, so this is no file of the application. */
	if (!S_ISREG(file.st_mode) || file.st_dev != root.st_dev || file.st_ino != inode)
		return -1;
	return open_in_root(snapshot, lookup.name, O_WRONLY | O_NOFOLLOW);
}

/* Commits the transaction. Unlike syncfs, this does not write the application's dirty pages. */
static void commit(int snapshot)
{
	__u64 transid = 0;
	if (ioctl(snapshot, BTRFS_IOC_START_SYNC, &transid) < 0 || ioctl(snapshot, BTRFS_IOC_WAIT_SYNC, &transid) < 0)
		report_fail(errno, NULL, "cannot commit the transaction");
}

/* Commits, writes a line, and waits for a byte on stdin. Returns false if stdin has ended. */
static bool end_step(int snapshot)
{
	char request = 0;
	commit(snapshot);
	return write(STDOUT_FILENO, "\n", 1) == 1 && read(STDIN_FILENO, &request, 1) == 1;
}

/* Truncates a file from its end. `freed` counts the extents of the present step. Returns false if stdin has ended. */
static bool empty_file(int snapshot, uint64_t inode, int *freed)
{
	int fd = open_inode(snapshot, inode);
	if (fd < 0)
		return true;
	struct numbers offsets = { 0 };
	struct extents list = list_extents(snapshot, inode, inode, 0);
	for (uint64_t i = 0; next_extent(&list); i++)
		if (i % FILE_EXTENTS_MIN == 0)
			append(&offsets, list.item.offset);
	bool is_wanted = true;
	while (is_wanted && offsets.count > 0) {
		if (ftruncate(fd, (off_t)offsets.values[--offsets.count]) < 0)
			report_fail(errno, NULL, "cannot truncate a file");
		*freed += FILE_EXTENTS_MIN;
		if (*freed >= STEP_EXTENTS) {
			*freed = 0;
			is_wanted = end_step(snapshot);
		}
	}
	free(offsets.values);
	close(fd);
	return is_wanted;
}

/* Its first step changes no file. It makes the caller's changes durable, so that the snapshot is never used again. */
int command_empty_snapshot(const char *live_path, const char *snapshot_path)
{
	struct btrfs_ioctl_get_subvol_info_args info = { 0 };
	int live = open(live_path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	int snapshot = open(snapshot_path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (live < 0 || snapshot < 0 || ioctl(snapshot, BTRFS_IOC_GET_SUBVOL_INFO, &info) < 0)
		report_fail(errno, snapshot_path, "cannot open the snapshot");
	/* `live` is always writable, so a wrong path cannot empty it. */
	__u64 flags = 0;
	if (ioctl(snapshot, BTRFS_IOC_SUBVOL_GETFLAGS, &flags) < 0 || !(flags & BTRFS_SUBVOL_RDONLY))
		report_fail(EINVAL, snapshot_path, "not a read-only snapshot");
	struct numbers inodes = changed_inodes(live, info.otransid);
	close(live);
	bool is_wanted = inodes.count > 0 && end_step(snapshot);
	if (is_wanted && ioctl(snapshot, BTRFS_IOC_SUBVOL_SETFLAGS, &(__u64){ 0 }) < 0)
		report_fail(errno, snapshot_path, "cannot make the snapshot writable");
	int freed = 0;
	for (size_t i = 0; is_wanted && i < inodes.count; i++)
		is_wanted = empty_file(snapshot, inodes.values[i], &freed);
	free(inodes.values);
	close(snapshot);
	return fputs("{}\n", stderr) < 0;
}
