/*
 * copy: copies files of one merged tree into a new layer on top of another. The layer is written directly, not through
 * overlayfs, so files of layers, which are immutable, can be hard-linked.
 */
#include "copy.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

/* With `parents`: intermediate directories are created with the metadata that they have in the source. */
static void enter_parents(struct copy_state *c, const char *named)
{
	const char *rest = kept_path(&c->o->sources, named);
	for (const char *slash; (slash = strchr(rest, '/')) != NULL; rest = slash + 1) {
		char *name = strndup(rest, (size_t)(slash - rest)), *here = join_path(c->target_path, name);
		char *above = strndup(named, (size_t)(slash - named)), *path = resolve_path(c->o->sources.root, above, true), *dir;
		struct source_entry like = { .path = path }, next = { .layer = -1 };
		path_split(path, &dir, &like.name);
		like.parent = openat(c->o->sources.root, *dir ? dir : ".", O_PATH | O_DIRECTORY | O_CLOEXEC);
		if (like.parent < 0 || fstatat(like.parent, like.name, &like.st, 0) != 0)
			report_fail(errno, above, "cannot stat a directory");
		if (!enter_directory(c, c->target.out, c->target.base, name, here, &next)) {
			next.is_new = true;
			enter_fd(c->target.out, here);
			set_metadata(c, &like, name, here);
			defer_mtime(c, here, like.st.st_mtim);
		}
		close(like.parent);
		close(c->target.out);
		if (c->target.base >= 0)
			close(c->target.base);
		c->target = next;
		free(c->target_path);
		c->target_path = here;
		free(above);
		free(path);
		free(dir);
		free(name);
	}
}

/* A file goes into a directory, or takes the target's name; a directory's contents go into the target. */
static void begin_source(struct copy_state *c, struct source_entry *t, char **name)
{
	const char *to = c->o->to, *called = strrchr(t->named, '/');
	called = called ? called + 1 : t->named;
	bool is_directory = S_ISDIR(t->st.st_mode);
	char *path = c->base < 0 ? path_clean(to) : resolve_path(c->base, to, true);
	struct stat st;
	bool keeps_parents = c->o->sources.parents >= 0;
	bool goes_into = keeps_parents || to[strlen(to) - 1] == '/' || (is_directory && c->o->contents) ||
	                 (!is_directory && ((fstatat(c->upper, *path ? path : ".", &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode)) ||
	                                    (c->base >= 0 && fstatat(c->base, *path ? path : ".", &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode))));
	if (goes_into || !*path) {
		open_target(c, path, t->st.st_mtim);
		if (keeps_parents)
			enter_parents(c, t->named);
		/* "": the target itself. */
		*name = xstrdup(is_directory && !keeps_parents ? "" : called);
	} else {
		char *dir;
		const char *last;
		path_split(path, &dir, &last);
		open_target(c, dir, t->st.st_mtim);
		*name = xstrdup(last);
		free(dir);
	}
	free(path);
}

static void copy_entry(void *data, struct source_entry *t)
{
	struct copy_state *c = data;
	char *name = NULL;
	struct source_entry *into = t->dir;
	char *at = NULL;
	if (!into) {
		begin_source(c, t, &name);
		into = &c->target;
		at = *name ? join_path(c->target_path, name) : xstrdup(c->target_path);
	} else {
		name = xstrdup(t->name);
		at = join_path(into->named, name);
	}
	if (!S_ISDIR(t->st.st_mode)) {
		make_file(c, t, into, name, at);
		free(at);
	} else {
		if (!*name) {
			t->out = dup(into->out);
			t->base = into->base < 0 ? -1 : dup(into->base);
		} else {
			bool is_there = enter_directory(c, into->out, into->base, name, at, t);
			t->is_new = !is_there;
			/* Directories inside a source overwrite existing metadata; the target itself keeps its own mode. */
			if (!is_there || t->dir) {
				enter_fd(into->out, at);
				set_metadata(c, t, name, at);
				copy_attributes(t, into->out, name, at);
				defer_mtime(c, at, t->st.st_mtim);
			}
		}
		t->named = at; /* its path in the layer; freed by leave_directory */
		c->entries++;
	}
	if (!t->dir && !S_ISDIR(t->st.st_mode)) {
		close(c->target.out);
		if (c->target.base >= 0)
			close(c->target.base);
	}
	free(name);
}

static void leave_directory(void *data, struct source_entry *t)
{
	struct copy_state *c = data;
	close(t->out);
	if (t->base >= 0)
		close(t->base);
	free((char *)t->named);
	if (t->dir)
		return;
	close(c->target.out);
	if (c->target.base >= 0)
		close(c->target.base);
}

/* place: what a copy to `to` depends on in the lower layers: the resolved path, and the metadata of its directories. */
int command_place(const struct copy_options *o)
{
	int base = overlay_open(o->base);
	char *path = resolve_path(base, o->to, true), *copy = xstrdup(path), *here = xstrdup(""), *like = xstrdup(""), *save = NULL;
	struct stat st = { 0 };
	for (char *name = strtok_r(copy, "/", &save); name; name = strtok_r(NULL, "/", &save)) {
		char *next = join_path(here, name), proc[64];
		int fd = openat(base, next, O_PATH | O_NOFOLLOW | O_CLOEXEC);
		if (fd < 0 || fstat(fd, &st) != 0)
			break;
		snprintf(proc, sizeof proc, "/proc/self/fd/%d", fd);
		/* Xattrs are not compared: a directory that has some is identified by its inode. */
		bool has_more = S_ISDIR(st.st_mode) && listxattr(proc, NULL, 0) > 0;
		char *longer = xasprintf("%s%o %u %u %llu/", like, st.st_mode, st.st_uid, st.st_gid, has_more ? (unsigned long long)st.st_ino : 0);
		free(like);
		like = longer;
		free(here);
		here = next;
		close(fd);
	}
	fprintf(stderr, "{\"path\":\"");
	report_string(stderr, path);
	fprintf(stderr, "\",\"like\":\"%s\"}\n", like);
	return 0;
}

int command_copy(struct copy_options *o)
{
	struct copy_state *c = xmalloc(sizeof *c);
	memset(c, 0, sizeof *c);
	c->o = o;
	c->buffer = xmalloc(COPY_BUFFER);
	c->upper = open(o->root, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (c->upper < 0)
		report_fail(errno, o->root, "cannot open the layer");
	c->base = o->base->n_lower > 0 ? overlay_open(o->base) : -1;
	if (o->n_names > 0)
		open_sources(&o->sources, o->from);
	struct stat st;
	c->can_link = o->links && o->sources.n_layers > 0;
	if (c->can_link && fstat(o->sources.layers[0], &st) == 0)
		c->dev = st.st_dev;
	/* Nothing to copy: create only the directory, with mtime 0. */
	if (o->n_names == 0) {
		char *path = c->base < 0 ? path_clean(o->to) : resolve_path(c->base, o->to, true);
		open_target(c, path, (struct timespec){ 0 });
	}
	const struct visitor v = { .enter = copy_entry, .leave = leave_directory, .data = c, .lazy_stat = c->can_link && !o->linked_bytes_min && !o->has_owner && !o->mode };
	for (int i = 0; i < o->n_names; i++)
		walk_sources(&o->sources, o->names[i], &v);
	set_times(c);
	fprintf(stderr, "{\"entries\":%llu,\"linked\":%llu}\n", (unsigned long long)c->entries, (unsigned long long)c->linked);
	return 0;
}
