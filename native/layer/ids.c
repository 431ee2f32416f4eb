/* uid and gid mappings of user namespaces, and a probe for idmapped overlay support in the kernel and file system. */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/securebits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "../runtime/userns.h"

/* The id that the kernel shows for unmapped ones (/proc/sys/kernel/overflowuid). */
#define NOBODY 65534

struct id_map *ids_parse(const char *text)
{
	struct id_map *map = xmalloc(sizeof *map);
	map->count = 0;
	for (const char *at = text;;) {
		struct id_range *r = &map->range[map->count];
		int read = 0;
		if (map->count == ID_RANGES_MAX)
			report_fail(E2BIG, text, "more than %d ranges of ids", ID_RANGES_MAX);
		if (sscanf(at, "%u:%u:%u%n", &r->inside, &r->outside, &r->count, &read) != 3 || (at[read] && at[read] != ','))
			report_fail(EINVAL, text, "not INSIDE:OUTSIDE:COUNT,...");
		map->count++;
		if (!at[read])
			return map;
		at += read + 1;
	}
}

uint32_t ids_inside(const struct id_map *map, uint32_t id)
{
	for (int i = 0; map && i < map->count; i++)
		if (id >= map->range[i].outside && id - map->range[i].outside < map->range[i].count)
			return map->range[i].inside + (id - map->range[i].outside);
	return map ? NOBODY : id;
}

uint32_t ids_outside(const struct id_map *map, uint32_t id, const char *path)
{
	for (int i = 0; map && i < map->count; i++)
		if (id >= map->range[i].inside && id - map->range[i].inside < map->range[i].count)
			return map->range[i].outside + (id - map->range[i].inside);
	if (map)
		report_fail(EINVAL, path, "the id %u is not mapped in the container's user namespace", id);
	return id;
}

void ids_set_fsids(const struct id_map *uids, const struct id_map *gids)
{
	if (!uids || !gids)
		return;
	/* Keep the file capabilities of root across setfsuid. */
	if (prctl(PR_SET_SECUREBITS, prctl(PR_GET_SECUREBITS) | SECBIT_NO_SETUID_FIXUP) != 0)
		report_fail(errno, NULL, "cannot keep the capabilities of root");
	setfsgid(ids_outside(gids, 0, NULL));
	setfsuid(ids_outside(uids, 0, NULL));
}

static void write_map(pid_t pid, const char *file, const struct id_map *map)
{
	char path[64], text[ID_RANGES_MAX * 34];
	size_t length = 0;
	for (int i = 0; i < map->count; i++)
		length += (size_t)sprintf(text + length, "%u %u %u\n", map->range[i].inside, map->range[i].outside, map->range[i].count);
	snprintf(path, sizeof path, "/proc/%d/%s", (int)pid, file);
	int fd = open(path, O_WRONLY | O_CLOEXEC);
	if (fd < 0 || write(fd, text, length) != (ssize_t)length)
		report_fail(errno, path, "cannot write the id map of a user namespace");
	close(fd);
}

static int write_maps(pid_t pid, const void *arg, struct err *e)
{
	const struct id_map *const *maps = arg;
	(void)e;
	write_map(pid, "uid_map", maps[0]);
	write_map(pid, "gid_map", maps[1]);
	return 0;
}

static char *make_below(const char *dir, const char *name)
{
	char *path = xasprintf("%s/%s", dir, name);
	if (mkdir(path, 0755) != 0)
		report_fail(errno, path, "cannot create a directory");
	return path;
}

static void make_file(int root, const char *name, const char *what)
{
	int fd = openat(root, name, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
	if (fd < 0 || write(fd, "x", 1) != 1)
		report_fail(errno, name, "%s", what);
	close(fd);
}

/* What a container does in its root file system, done once in a small one: a new file, and a change of one that the image has. */
static void try_overlay(const char *dir, const struct id_map *uids, const struct id_map *gids)
{
	char *lower = make_below(dir, "lower"), *upper = make_below(dir, "upper"), *work = make_below(dir, "work");
	int below = open(lower, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	make_file(below, "old", "cannot create a file");
	struct err e = { 0 };
	const struct id_map *maps[] = { uids, gids };
	struct overlayfs spec = { .lower = { lower }, .n_lower = 1, .upper = upper, .work = work };
	if ((spec.users = userns_open(write_maps, maps, &e)) < 0)
		report_err(&e);
	int root = overlayfs_open(&spec, &e);
	if (root < 0)
		report_err(&e);
	setfsgid(ids_outside(gids, 0, dir));
	setfsuid(ids_outside(uids, 0, dir));
	make_file(root, "new", "a mapped user cannot create a file");
	make_file(root, "old", "a mapped user cannot change a file of the image");
	setfsuid(0);
	setfsgid(0);
	const char *const names[] = { "new", "old" };
	for (int i = 0; i < 2; i++) {
		char *path = xasprintf("%s/%s", upper, names[i]);
		struct stat st;
		if (lstat(path, &st) != 0 || st.st_uid != 0 || st.st_gid != 0)
			report_fail(ENOTSUP, path, "the file's owner is not root on the disk");
		free(path);
	}
	close(root);
}

int command_ids(const char *root, const struct id_map *uids, const struct id_map *gids)
{
	char *dir = xasprintf("%s/ids-XXXXXX", root);
	if (!mkdtemp(dir))
		report_fail(errno, root, "cannot create a directory");
	pid_t pid = fork();
	if (pid == 0) {
		try_overlay(dir, uids, gids);
		_exit(0);
	}
	int status = -1;
	while (pid > 0 && waitpid(pid, &status, 0) < 0 && errno == EINTR)
		;
	if (remove_tree(AT_FDCWD, dir) != 0)
		report_fail(errno, dir, "cannot remove a directory");
	if (status != 0)
		return 1; /* the child has reported the error */
	fprintf(stderr, "{}\n");
	return 0;
}
