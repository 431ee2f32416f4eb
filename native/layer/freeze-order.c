/* freeze-order: keeps a mount of each sized volume after all mounts of the disk below it (docs/internals/volumes.md, "Freeze order"). */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#include "../runtime/kernel.h"

enum { RETRY_MS_MIN = 10, RETRY_MS_MAX = 1000, NICE_MIN = -20 };

/* In the volume's top directory. There are two, so that all new mounts can precede the unmounts, which are slow. */
static const char *const MOUNT_POINTS[] = { "freeze-0", "freeze-1" };

/* A line of mountinfo, see proc(5). */
struct mount_entry {
	uint64_t id, parent_id;
	const char *device, *root, *target;
	bool is_btrfs_on_loop;
};

struct mount_table {
	char *text;
	struct mount_entry *entries;
	size_t count;
};

/* Positions in the mount table; 0 for a mount that does not exist. */
struct positions {
	size_t last_of_disk, binds[2];
};

static char *unescape(char *path)
{
	char *to = path;
	for (const char *from = path; *from; from++, to++) {
		*to = *from;
		if (*from == '\\' && strspn(from + 1, "01234567") >= 3) {
			*to = (char)((from[1] - '0') << 6 | (from[2] - '0') << 3 | (from[3] - '0'));
			from += 3;
		}
	}
	*to = 0;
	return path;
}

static struct mount_table read_table(FILE *mountinfo)
{
	struct mount_table table = { 0 };
	size_t capacity = 0, lines = 1;
	if (fseek(mountinfo, 0, SEEK_SET) != 0 || getdelim(&table.text, &capacity, 0, mountinfo) < 0)
		report_fail(errno, NULL, "cannot read the mount table");
	for (const char *at = table.text; *at; at++)
		lines += *at == '\n';
	table.entries = xmalloc(lines * sizeof *table.entries);
	for (char *rest = table.text; rest;) {
		char *line = strsep(&rest, "\n"), *fields[5];
		for (size_t i = 0; i < 5; i++)
			fields[i] = strsep(&line, " ");
		if (line)
			table.entries[table.count++] = (struct mount_entry){
				.id = strtoull(fields[0], NULL, 10),
				.parent_id = strtoull(fields[1], NULL, 10),
				.device = fields[2],
				.root = fields[3],
				.target = unescape(fields[4]),
				.is_btrfs_on_loop = strstr(line, " - btrfs /dev/loop") != NULL,
			};
	}
	return table;
}

static bool is_volume(const struct mount_entry *entry, const char *root)
{
	size_t length = strlen(root);
	return entry->is_btrfs_on_loop && strncmp(entry->target, root, length) == 0 && entry->target[length] == '/' &&
	       strcmp(strrchr(entry->target, '/'), "/fs") == 0 && !strstr(entry->target + length, "/_data/");
}

/* The image is beside the mount point, so its disk is that of the parent mount. */
static struct positions positions_of(const struct mount_table *table, const struct mount_entry *volume)
{
	struct positions found = { 0 };
	const char *disk = "";
	for (size_t i = 0; i < table->count; i++)
		if (table->entries[i].id == volume->parent_id)
			disk = table->entries[i].device;
	for (size_t i = 0; i < table->count; i++) {
		const struct mount_entry *entry = &table->entries[i];
		if (strcmp(entry->device, disk) == 0)
			found.last_of_disk = i;
		for (size_t n = 0; n < 2; n++)
			if (entry->parent_id == volume->id && strcmp(entry->root + 1, MOUNT_POINTS[n]) == 0)
				found.binds[n] = i;
	}
	return found;
}

int create_freeze_mount_points(const char *top)
{
	for (size_t n = 0; n < 2; n++) {
		char path[PATH_MAX];
		(void)snprintf(path, sizeof path, "%s/%s", top, MOUNT_POINTS[n]);
		/* On a frozen file system, mkdir blocks even if the directory exists. */
		if (access(path, F_OK) != 0 && mkdir(path, 0700) != 0 && errno != EEXIST)
			return -1;
	}
	return 0;
}

/* The volume may have been renamed or unmounted since the table was read. Returns an errno, as the following do. */
static int enter(const struct mount_entry *volume)
{
	struct statx st;
	if (chdir(volume->target) != 0 || statx(AT_FDCWD, ".", 0, STATX_MNT_ID, &st) != 0)
		return errno;
	return st.stx_mnt_id == volume->id ? 0 : ENOENT;
}

static int bind_if_needed(const struct mount_table *table, size_t index)
{
	struct positions at = positions_of(table, &table->entries[index]);
	if (index > at.last_of_disk || at.binds[0] > at.last_of_disk || at.binds[1] > at.last_of_disk || (at.binds[0] && at.binds[1]))
		return 0;
	const char *name = MOUNT_POINTS[at.binds[0] ? 1 : 0];
	int error = enter(&table->entries[index]);
	if (error)
		return error;
	return create_freeze_mount_points(".") == 0 && k_mount(name, name, NULL, MS_BIND, NULL) == 0 ? 0 : errno;
}

static int unmount_older_bind(const struct mount_table *table, size_t index)
{
	struct positions at = positions_of(table, &table->entries[index]);
	if (!at.binds[0] || !at.binds[1])
		return 0;
	int error = enter(&table->entries[index]);
	if (error)
		return error;
	return k_umount(MOUNT_POINTS[at.binds[0] < at.binds[1] ? 0 : 1], MNT_DETACH) == 0 ? 0 : errno;
}

/* One step for each volume. A change of the table causes the next. Returns false if one has failed. */
static bool reconcile(FILE *mountinfo, const char *root, bool prints_errors)
{
	struct mount_table table = read_table(mountinfo);
	bool is_done = true;
	for (int pass = 0; pass < 2; pass++)
		for (size_t i = 0; i < table.count; i++) {
			if (!is_volume(&table.entries[i], root))
				continue;
			int error = pass == 0 ? bind_if_needed(&table, i) : unmount_older_bind(&table, i);
			if (error && prints_errors)
				(void)dprintf(STDOUT_FILENO, "%s: %s\n", table.entries[i].target, strerror(error));
			is_done = is_done && !error;
		}
	free(table.entries);
	free(table.text);
	if (chdir("/") != 0)
		report_fail(errno, "/", "cannot change the directory");
	return is_done;
}

int command_freeze_order(const char *root)
{
	FILE *mountinfo = fopen("/proc/self/mountinfo", "re");
	if (!mountinfo)
		report_fail(errno, NULL, "cannot open the mount table");
	/* The order is wrong until this process has run. In a container, it may have to keep its priority. */
	(void)setpriority(PRIO_PROCESS, 0, NICE_MIN);
	struct pollfd watched[] = { { .fd = STDIN_FILENO, .events = POLLIN }, { .fd = fileno(mountinfo), .events = POLLPRI } };
	for (int timeout_ms = -1; !watched[0].revents;) {
		if (reconcile(mountinfo, root, timeout_ms == RETRY_MS_MAX))
			timeout_ms = -1;
		else if (timeout_ms < RETRY_MS_MAX)
			timeout_ms = timeout_ms < 0 ? RETRY_MS_MIN : timeout_ms * 10;
		if (poll(watched, 2, timeout_ms) < 0 && errno != EINTR)
			report_fail(errno, NULL, "cannot watch the mount table");
	}
	(void)fclose(mountinfo);
	return fputs("{}\n", stderr) < 0;
}
