/*
 * usage: the disk usage of trees. They may change meanwhile, and a container can make one deeper than the limits of
 * descriptors, stack or paths: a single descriptor descends, and ascends by "..", which is verified by inode.
 */
#include "layer.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define INODE_BUCKETS 65536
struct inode {
	dev_t dev;
	ino_t ino;
	struct inode *next;
};
struct level {
	dev_t dev;
	ino_t ino;
	char **names; /* subdirectories that are still to be visited */
	size_t count, capacity;
};
enum measure {
	BY_SIZE,
	BY_NAMES, /* divide a file's size by its link count */
	BY_BLOCKS,
	BY_FILE_SYSTEM, /* blocks and inodes of all types, on the root's file system only */
};
struct usage {
	enum measure by;
	uint64_t bytes, inodes;
	bool any_seen;
	struct inode *seen[INODE_BUCKETS];
	struct level *levels;
	size_t depth, capacity;
};

/* Sizes as users see them, each inode once; holes count as docker counts them. */
static void count(struct usage *u, const struct stat *st)
{
	if (u->by == BY_NAMES) {
		if (S_ISREG(st->st_mode))
			u->bytes += (uint64_t)st->st_size / st->st_nlink;
		return;
	}
	if (st->st_nlink > 1) {
		struct inode **bucket = &u->seen[(st->st_ino ^ st->st_dev) % INODE_BUCKETS];
		for (struct inode *i = *bucket; i; i = i->next)
			if (i->ino == st->st_ino && i->dev == st->st_dev)
				return;
		struct inode *i = xmalloc(sizeof *i);
		*i = (struct inode){ st->st_dev, st->st_ino, *bucket };
		*bucket = i;
		u->any_seen = true;
	}
	u->inodes++;
	if (S_ISREG(st->st_mode) || u->by == BY_FILE_SYSTEM)
		u->bytes += u->by == BY_SIZE ? (uint64_t)st->st_size : (uint64_t)st->st_blocks * 512;
}

/* Counts what is in the directory, and notes its directories as a level of their own. */
static void scan_directory(struct usage *u, int fd, const char *root)
{
	if (u->depth == u->capacity)
		u->levels = xrealloc(u->levels, (u->capacity = u->capacity * 2 + 64) * sizeof *u->levels);
	struct level *l = &u->levels[u->depth++];
	struct stat st;
	int listed = openat(fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *d = listed < 0 ? NULL : fdopendir(listed);
	if (!d || fstat(fd, &st) != 0)
		report_fail(errno, root, "cannot read a directory");
	*l = (struct level){ .dev = st.st_dev, .ino = st.st_ino };
	if (u->by == BY_FILE_SYSTEM) {
		u->inodes++;
		u->bytes += (uint64_t)st.st_blocks * 512;
	}
	for (struct dirent *e; (e = next_entry(d)) != NULL;) {
		if (fstatat(fd, e->d_name, &st, AT_SYMLINK_NOFOLLOW) != 0) {
			if (errno == ENOENT)
				continue;
			report_fail(errno, root, "cannot stat %s", e->d_name);
		}
		/* In a mounted overlay, only directories have the device of the mount. */
		if (u->by == BY_FILE_SYSTEM && S_ISDIR(st.st_mode) && st.st_dev != l->dev)
			continue;
		if (!S_ISDIR(st.st_mode)) {
			count(u, &st);
			continue;
		}
		if (l->count == l->capacity)
			l->names = xrealloc(l->names, (l->capacity = l->capacity * 2 + 8) * sizeof(char *));
		l->names[l->count++] = xstrdup(e->d_name);
	}
	closedir(d);
}

/* The directory above; -1 when this one was moved meanwhile. */
static int open_parent(struct usage *u, int fd)
{
	const struct level *l = &u->levels[u->depth - 1];
	int up = openat(fd, "..", O_PATH | O_DIRECTORY | O_CLOEXEC);
	struct stat st;
	if (up >= 0 && (fstat(up, &st) != 0 || st.st_dev != l->dev || st.st_ino != l->ino)) {
		close(up);
		return -1;
	}
	return up;
}

/* A tree whose directories are moved about while it is counted is counted as far as it was seen. */
static void tree_usage(struct usage *u, const char *root)
{
	int fd = open(root, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (fd < 0)
		report_fail(errno, root, "cannot open a directory");
	scan_directory(u, fd, root);
	while (u->depth > 0) {
		struct level *l = &u->levels[u->depth - 1];
		int next = -1;
		if (l->count > 0) {
			char *name = l->names[--l->count];
			next = fd < 0 ? -1 : openat(fd, name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
			free(name);
			if (next < 0)
				continue;
			close(fd);
			scan_directory(u, fd = next, root);
		} else {
			free(l->names);
			u->depth--;
			next = fd >= 0 && u->depth > 0 ? open_parent(u, fd) : -1;
			if (fd >= 0)
				close(fd);
			fd = next;
		}
	}
}

/* One number a tree, null for one that is not there (any more). */
static int measure(char **roots, int roots_count, enum measure by)
{
	struct usage *u = xmalloc(sizeof *u);
	memset(u, 0, sizeof *u);
	u->by = by;
	fprintf(stderr, "{\"bytes\":[");
	for (int i = 0; i < roots_count; i++) {
		if (access(roots[i], F_OK) != 0 && errno == ENOENT) {
			fprintf(stderr, "%snull", i ? "," : "");
			continue;
		}
		tree_usage(u, roots[i]);
		fprintf(stderr, "%s%llu", i ? "," : "", (unsigned long long)u->bytes);
		if (u->any_seen)
			memset(u->seen, 0, sizeof u->seen);
		u->bytes = 0;
		u->any_seen = false;
	}
	fprintf(stderr, "]}\n");
	return 0;
}

int command_disk_usage(void)
{
	struct usage *u = xmalloc(sizeof *u);
	memset(u, 0, sizeof *u);
	u->by = BY_FILE_SYSTEM;
	char *root = NULL;
	for (size_t capacity = 0; getdelim(&root, &capacity, '\0', stdin) > 0; u->bytes = u->inodes = 0) {
		struct stat st;
		if (lstat(root, &st) != 0)
			continue;
		if (S_ISDIR(st.st_mode))
			tree_usage(u, root);
		else
			count(u, &st);
		if (dprintf(STDOUT_FILENO, "%llu %llu %s%c", (unsigned long long)u->bytes, (unsigned long long)u->inodes, root, '\0') < 0)
			report_fail(errno, root, "cannot write the result");
	}
	free(root);
	free(u->levels);
	free(u);
	return fputs("{}\n", stderr) < 0;
}

int command_usage(char **roots, int count)
{
	return measure(roots, count, BY_SIZE);
}

int command_shares(char **roots, int count)
{
	return measure(roots, count, BY_NAMES);
}

int command_allocated(char **roots, int count)
{
	return measure(roots, count, BY_BLOCKS);
}
