/*
 * send: writes a volume to standard output, in one pass for each byte on standard input: "p", or "f" for the final one.
 * The target's inventory may come before them. The arguments name entries of the root directory that are left out.
 */
#include "volume.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/vfs.h>
#include <unistd.h>

/* Timestamps are coarse, and a write sets them before it copies its data. */
#define SETTLE_SECONDS 2

/*
 * A write through mmap changes the ctime only when it faults on a clean page. On these file systems syncfs makes all
 * pages clean, so every later write shows. On others, such as tmpfs, each pass reads every file.
 */
static bool has_reliable_ctime(int fd)
{
	struct statfs fs;
	if (fstatfs(fd, &fs) != 0)
		return false;
	uint32_t type = (uint32_t)fs.f_type;
	return type == EXT4_SUPER_MAGIC || type == XFS_SUPER_MAGIC || type == BTRFS_SUPER_MAGIC || type == F2FS_SUPER_MAGIC;
}

int command_send(const char *root, char *const *excluded)
{
	int fd = open(root, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		report_fail(errno, root, "cannot open the volume");
	static struct inode_state tree;
	unsigned char digest[SHA256_DIGEST_LENGTH];
	if (ungetc(getchar(), stdin) == '#')
		read_inventory(&tree);
	for (int command; (command = getchar()) != 'f';) {
		if (command != 'p')
			report_fail(command == EOF ? EPIPE : EPROTO, NULL, "no request for the final pass");
		struct scan_options o = { .sends = true, .excluded = excluded, .settled_before = time(NULL) - SETTLE_SECONDS };
		if (!has_reliable_ctime(fd) || syncfs(fd) != 0)
			o.settled_before = INT64_MIN;
		scan_volume(fd, &tree, &o, digest);
		stream_put_op(OP_PASS);
		stream_flush();
	}
	scan_volume(fd, &tree, &(struct scan_options){ .sends = true, .excluded = excluded, .settled_before = INT64_MIN }, digest);
	stream_put_op(OP_END);
	stream_put(digest, sizeof digest);
	stream_flush();
	fputs("{}\n", stderr);
	return 0;
}
