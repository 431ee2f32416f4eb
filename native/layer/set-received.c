/* set-received: gives a snapshot that was sent its own UUID as the received UUID (docs/internals/standby.md, "A move to the standby"). */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/btrfs.h>
#include <string.h>
#include <sys/ioctl.h>

/* The kernel changes only a writable subvolume. After a crash in between, the next call makes it read-only again. */
int command_set_received(const char *snapshot)
{
	static const unsigned char NONE[BTRFS_UUID_SIZE];
	struct btrfs_ioctl_get_subvol_info_args info = { 0 };
	int fd = open(snapshot, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC), error = 0;
	/* Some kernels, such as 6.1 and 6.12, return 1 from this ioctl when it succeeds. */
	if (fd < 0 || ioctl(fd, BTRFS_IOC_GET_SUBVOL_INFO, &info) < 0)
		report_fail(errno, snapshot, "cannot open the snapshot");
	if (memcmp(info.received_uuid, NONE, sizeof NONE) == 0) {
		struct btrfs_ioctl_received_subvol_args received = { .stransid = info.ctransid };
		memcpy(received.uuid, info.uuid, sizeof received.uuid);
		if (ioctl(fd, BTRFS_IOC_SUBVOL_SETFLAGS, &(__u64){ 0 }) != 0 || ioctl(fd, BTRFS_IOC_SET_RECEIVED_SUBVOL, &received) != 0)
			error = errno;
	}
	if (ioctl(fd, BTRFS_IOC_SUBVOL_SETFLAGS, &(__u64){ BTRFS_SUBVOL_RDONLY }) != 0 || error)
		report_fail(error ? error : errno, snapshot, "cannot set the received UUID");
	return fputs("{}\n", stderr) < 0;
}
