/* delete-subvolume: deletes a btrfs subvolume. It follows no link, and does not wait for a commit. */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/btrfs.h>
#include <sys/ioctl.h>

int command_delete_subvolume(const char *parent, const char *name)
{
	struct btrfs_ioctl_vol_args args = { 0 };
	(void)snprintf(args.name, sizeof args.name, "%s", name);
	int fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0 || ioctl(fd, BTRFS_IOC_SNAP_DESTROY, &args) < 0)
		report_fail(errno, parent, "cannot delete the subvolume %s", name);
	return fputs("{}\n", stderr) < 0;
}
