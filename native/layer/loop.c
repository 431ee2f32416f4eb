/* loop-mount, loop-grow, loop-nodiscard, loop-trim, loop-view, loop-remove: the loop device of a volume with a size (docs/internals/volumes.md, "Sized volumes"). */
#include "layer.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <linux/loop.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "../runtime/kernel.h"

/* Far above the devices that losetup hands out. No others are ever opened or removed. */
enum { NUMBER_MIN = 20000, NUMBER_MAX = 30000 };
enum { SECTOR_BYTES = 4096, PATH_BYTES = 80, BUSY_ATTEMPTS = 100, DETACH_ATTEMPTS = 4, BUSY_PAUSE_US = 50000 };

struct path {
	char text[PATH_BYTES];
};

static struct path path_of(const char *directory, int number, const char *rest)
{
	struct path path;
	(void)snprintf(path.text, sizeof path.text, "%s/loop%d%s", directory, number, rest);
	return path;
}

/* The number in "loopN"; -1 if it is not one of ours. */
static int number_of(const char *name)
{
	if (strncmp(name, "loop", 4) != 0)
		return -1;
	char *end = NULL;
	long number = strtol(name + 4, &end, 10);
	return !*end && number >= NUMBER_MIN && number < NUMBER_MAX ? (int)number : -1;
}

static int control(unsigned long request, int number)
{
	int fd = open("/dev/loop-control", O_RDWR | O_CLOEXEC);
	if (fd < 0)
		report_fail(errno, "/dev/loop-control", "no loop devices");
	int result = ioctl(fd, request, number), saved = errno;
	close(fd);
	errno = saved;
	return result;
}

/*
 * Opens a device, and creates its node if that is missing, as in a container's /dev. A kernel without
 * CONFIG_BLK_DEV_WRITE_MOUNTED neither mounts a device that is open for writing nor opens a mounted one so. Only
 * LOOP_CONFIGURE needs O_RDWR: the other requests accept CAP_SYS_ADMIN instead.
 */
static int open_device(int number, int access_mode)
{
	struct path node = path_of("/dev", number, ""), numbers = path_of("/sys/block", number, "/dev");
	int fd = access(node.text, F_OK) == 0 ? -1 : open(numbers.text, O_RDONLY | O_CLOEXEC);
	if (fd >= 0) {
		char text[PATH_BYTES] = "", *colon = NULL;
		if (read(fd, text, sizeof text - 2) > 0) {
			unsigned long high = strtoul(text, &colon, 10);
			(void)mknod(node.text, S_IFBLK | 0600, makedev(high, strtoul(colon + 1, NULL, 10)));
		}
		close(fd);
	}
	return open(node.text, access_mode | O_CLOEXEC);
}

/* The kernel refuses this while the device is open or attached, which lasts a moment after an unmount. */
static int remove_device(int number)
{
	for (int attempt = 0; control(LOOP_CTL_REMOVE, number) < 0 && errno != ENODEV; attempt++) {
		if (errno != EBUSY || attempt == BUSY_ATTEMPTS)
			return -1;
		usleep(BUSY_PAUSE_US);
	}
	return 0;
}

/* Opens the device that the image is attached to; -1 if there is none. */
static int find_device(int image, int *number)
{
	struct stat st;
	DIR *devices = opendir("/sys/block");
	if (!devices || fstat(image, &st) != 0)
		report_fail(errno, "/sys/block", "cannot list the loop devices");
	int found = -1;
	for (const struct dirent *entry = readdir(devices); entry && found < 0; entry = readdir(devices)) {
		*number = number_of(entry->d_name);
		int fd = *number < 0 ? -1 : open_device(*number, O_RDONLY);
		if (fd < 0)
			continue;
		struct loop_info64 info = { 0 };
		if (ioctl(fd, LOOP_GET_STATUS64, &info) == 0 && info.lo_device == st.st_dev && info.lo_inode == st.st_ino)
			found = fd;
		else
			close(fd);
	}
	closedir(devices);
	return found;
}

/* A discard, as by fstrim, would release the image's reserved space. The setting outlasts the attachment. */
static int disable_discard(int device, int number)
{
	/*
	 * Before Linux 5.19, a limit of 0 is no limit. But up to 5.15, a device with a key length has no discards. Without a
	 * cipher, the key has no other effect.
	 */
	if (*k_needs(5, 16)) {
		struct loop_info64 info = { 0 };
		if (ioctl(device, LOOP_GET_STATUS64, &info) != 0)
			return -1;
		info.lo_encrypt_key_size = 1;
		if (ioctl(device, LOOP_SET_STATUS64, &info) != 0)
			return -1;
	}
	struct path limit = path_of("/sys/block", number, "/queue/discard_max_bytes");
	int fd = open(limit.text, O_WRONLY | O_CLOEXEC);
	return fd >= 0 && write(fd, "0", 1) == 1 ? close(fd) : -1;
}

/* Attaches the image to a new device, which detaches itself after its last user. */
static int attach(int image, int *number)
{
	struct loop_config config = { .fd = (__u32)image, .block_size = SECTOR_BYTES, .info.lo_flags = LO_FLAGS_AUTOCLEAR };
	for (*number = NUMBER_MIN; *number < NUMBER_MAX; ++*number) {
		if (control(LOOP_CTL_ADD, *number) < 0) {
			if (errno == EEXIST)
				continue;
			break;
		}
		int fd = open_device(*number, O_RDWR);
		if (fd >= 0 && ioctl(fd, LOOP_CONFIGURE, &config) == 0) {
			/* Where the host's file system lacks direct I/O, data is cached twice. Flushes reach the disk either way. */
			(void)ioctl(fd, LOOP_SET_DIRECT_IO, 1UL);
			int reader = open_device(*number, O_RDONLY);
			if (reader >= 0) {
				close(fd);
				return reader;
			}
		}
		int saved = errno;
		if (fd >= 0)
			close(fd);
		/* Another program has taken or removed the free device. */
		if (saved == EBUSY || saved == ENXIO)
			continue;
		(void)remove_device(*number);
		errno = saved;
		break;
	}
	report_fail(errno, NULL, "cannot create a loop device");
}

static int open_image(const char *path)
{
	int fd = open(path, O_RDWR | O_CLOEXEC);
	if (fd < 0)
		report_fail(errno, path, "cannot open the image");
	return fd;
}

static int report_success(void)
{
	return fputs("{}\n", stderr) < 0;
}

/*
 * Opens a device for the image: a new one, or with `may_share` the one that it has. Two devices for one image would destroy
 * it. The lock lasts as long as the attachment, which another mount namespace can keep.
 */
static int open_only_device(const char *source, bool may_share, int *number)
{
	int image = open_image(source), device = -1;
	for (int attempt = 0; device < 0; attempt++) {
		if (attempt == BUSY_ATTEMPTS)
			report_fail(EBUSY, source, "another program has locked the image");
		if (attempt > 0)
			usleep(BUSY_PAUSE_US);
		if (flock(image, LOCK_EX | LOCK_NB) == 0)
			device = attach(image, number);
		else if (may_share)
			device = find_device(image, number);
	}
	/* nocow-convert may have replaced the file while it had the lock. */
	struct stat st;
	if (fstat(image, &st) == 0 && st.st_nlink == 0) {
		close(device);
		(void)remove_device(*number);
		report_fail(ESTALE, source, "the image has been replaced");
	}
	close(image);
	return device;
}

int command_loop_mount(const char *source, const char *target)
{
	int number = -1, device = open_only_device(source, true, &number);
	struct path node = path_of("/dev", number, "");
	bool is_prepared = disable_discard(device, number) == 0;
	if (is_prepared && k_mount(node.text, target, "btrfs", MS_NOATIME, "nodiscard") == 0) {
		/* Before the volume is full. If it is already, freeze-order tries again. */
		(void)create_freeze_mount_points(target);
		return report_success();
	}
	int saved = errno;
	close(device);
	(void)remove_device(number);
	report_fail(saved, source, "%s", is_prepared ? "cannot mount btrfs" : "cannot turn off discards in /sys/block");
}

/* Opens the top directory in a mount that is in no mount table, and ends with its last descriptor. -1 with errno. */
static int open_detached(int number, bool is_read_only)
{
	struct path node = path_of("/dev", number, "");
	int context = k_fsopen("btrfs"), tree = -1;
	if (context >= 0 && k_fsconfig(context, FSCONFIG_SET_STRING, "source", node.text, 0) == 0 &&
	    k_fsconfig(context, FSCONFIG_SET_FLAG, is_read_only ? "ro" : "nodiscard", NULL, 0) == 0 &&
	    k_fsconfig(context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) == 0)
		tree = k_fsmount(context, MOUNT_ATTR_NODEV | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NOEXEC | (is_read_only ? MOUNT_ATTR_RDONLY : 0));
	int top = tree < 0 ? -1 : openat(tree, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC), saved = errno;
	close(tree);
	close(context);
	errno = saved;
	return top;
}

/* A device that stays attached has another user, who removes it. */
static void release(int top, int device, int number)
{
	close(top);
	close(device);
	struct path attachment = path_of("/sys/block", number, "/loop");
	for (int attempt = 0; attempt < DETACH_ATTEMPTS && access(attachment.text, F_OK) == 0; attempt++)
		usleep(BUSY_PAUSE_US);
	if (access(attachment.text, F_OK) != 0)
		(void)remove_device(number);
}

/* The loop device turns discards into holes in the image. */
int command_loop_trim(const char *source)
{
	int number = -1, device = open_only_device(source, false, &number), top = open_detached(number, false);
	int error = top >= 0 && ioctl(top, FITRIM, &(struct fstrim_range){ .len = UINT64_MAX }) == 0 ? 0 : errno;
	release(top, device, number);
	if (error)
		report_fail(error, source, "cannot %s btrfs", top < 0 ? "mount" : "trim");
	return report_success();
}

int command_loop_view(const char *source)
{
	/* The daemon's exit closes stdin, after which this process still has to remove the device. */
	(void)prctl(PR_SET_PDEATHSIG, 0);
	int number = -1, device = open_only_device(source, true, &number), top = open_detached(number, true), error = errno;
	if (top >= 0 && dprintf(STDOUT_FILENO, "{\"root\":%d}\n", top) > 0)
		(void)hold_until_eof();
	release(top, device, number);
	if (top < 0)
		report_fail(error, source, "cannot mount btrfs");
	return 0;
}

int command_loop_grow(const char *source)
{
	int number = -1, device = find_device(open_image(source), &number);
	if (device < 0 || ioctl(device, LOOP_SET_CAPACITY, 0) != 0)
		report_fail(device < 0 ? ENXIO : errno, source, "cannot resize the loop device");
	return report_success();
}

int command_loop_nodiscard(const char *source)
{
	int number = -1, device = find_device(open_image(source), &number);
	if (device < 0 || disable_discard(device, number) != 0)
		report_fail(device < 0 ? ENXIO : errno, source, "cannot turn off discards");
	return report_success();
}

int command_loop_remove(const char *device)
{
	int number = strncmp(device, "/dev/", 5) == 0 ? number_of(device + 5) : -1;
	if (number >= 0 && remove_device(number) != 0)
		report_fail(errno, device, "cannot remove the loop device");
	return report_success();
}
