/* Directories of the layer that `copy` writes. One that exists in the lower tree is copied up with its metadata. */
#include "copy.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

void enter_fd(int fd, const char *path)
{
	if (fchdir(fd) != 0)
		report_fail(errno, path, "cannot enter a directory");
}

void defer_mtime(struct copy_state *c, const char *path, struct timespec mtime)
{
	if (c->n_times == c->capacity)
		c->times = xrealloc(c->times, (c->capacity = c->capacity * 2 + 64) * sizeof *c->times);
	c->times[c->n_times++] = (struct directory_time){ xstrdup(path), mtime };
}

/* Creating files changed the mtime of their directories. The same files must give the same layer. */
void set_times(struct copy_state *c)
{
	enter_fd(c->upper, ".");
	for (size_t i = c->n_times; i-- > 0;) {
		struct timespec times[2] = { c->times[i].mtime, c->times[i].mtime };
		if (utimensat(AT_FDCWD, *c->times[i].path ? c->times[i].path : ".", times, AT_SYMLINK_NOFOLLOW) != 0)
			report_fail(errno, c->times[i].path, "cannot set a directory's time");
	}
}

/* Opens the directory of this name as `at.out` and `at.base`, copying it up if necessary. False: it did not exist. */
bool enter_directory(struct copy_state *c, int upper, int base, const char *name, const char *path, struct source_entry *at)
{
	struct stat st;
	bool is_here = fstatat(upper, name, &st, AT_SYMLINK_NOFOLLOW) == 0;
	int below = base < 0 ? -1 : openat(base, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	struct stat there;
	if (below >= 0 && (fstat(below, &there) != 0 || !S_ISDIR(there.st_mode))) {
		close(below);
		below = -1;
		if (!is_here)
			report_fail(ENOTDIR, path, "cannot copy to non-directory");
	}
	if (is_here && !S_ISDIR(st.st_mode))
		report_fail(ENOTDIR, path, "cannot copy to non-directory");
	enter_fd(upper, path);
	if (!is_here) {
		if (mkdir(name, 0755) != 0)
			report_fail(errno, path, "cannot create a directory");
		if (below >= 0) {
			copy_metadata(below, name);
			st = there;
		}
	}
	at->base = below;
	at->out = openat(upper, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (at->out < 0)
		report_fail(errno, path, "cannot open a directory");
	if (is_here || below >= 0)
		defer_mtime(c, path, st.st_mtim);
	return is_here || below >= 0;
}

/* Opens the directory at a resolved path. Missing ones are created with mode 0755 and the new owner. */
void open_target(struct copy_state *c, const char *path, struct timespec mtime)
{
	struct source_entry at = { .out = dup(c->upper), .base = c->base < 0 ? -1 : dup(c->base), .layer = -1 };
	char *done = xstrdup(""), *copy = xstrdup(path), *save = NULL;
	for (char *name = strtok_r(copy, "/", &save); name; name = strtok_r(NULL, "/", &save)) {
		char *here = join_path(done, name);
		struct source_entry next = { .layer = -1 };
		if (!enter_directory(c, at.out, at.base, name, here, &next)) {
			next.is_new = true;
			enter_fd(at.out, here);
			if (lchown(name, c->o->has_owner ? c->o->uid : 0, c->o->has_owner ? c->o->gid : 0) != 0 || chmod_here(name, 0755) != 0)
				report_fail(errno, here, "cannot set up a directory");
			defer_mtime(c, here, mtime);
		}
		close(at.out);
		if (at.base >= 0)
			close(at.base);
		at = next;
		free(done);
		done = here;
	}
	free(copy);
	c->target = at;
	c->target_path = done;
}
