/*
 * Selects what COPY takes from a tree: names and wildcards, symlinks resolved inside the tree only, and exclusions. The
 * tree does not change meanwhile.
 */
#include "layer.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <linux/openat2.h>
#include <regex.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <unistd.h>

/* As the kernel's limit for one look-up (path_resolution(7)). */
#define LINKS_MAX 40

char *join_path(const char *dir, const char *name)
{
	return xasprintf("%s%s%s", dir, *dir ? "/" : "", name);
}

/* With this setting a layer may have a file's metadata alone. */
static bool is_metacopy_off(void)
{
	char answer = 'N';
	int fd = open("/sys/module/overlay/parameters/metacopy", O_RDONLY | O_CLOEXEC);
	if (fd >= 0) {
		if (read(fd, &answer, 1) != 1)
			answer = 'Y';
		close(fd);
	}
	return answer == 'N';
}

void open_sources(struct sources *s, const struct overlayfs *from)
{
	s->root = overlay_open(from);
	for (int i = 0; is_metacopy_off() && i < from->n_lower; i++)
		if ((s->layers[s->n_layers++] = open(from->lower[i], O_PATH | O_DIRECTORY | O_CLOEXEC)) < 0)
			report_fail(errno, from->lower[i], "cannot open a layer");
}

static bool is_redirected(int fd_path)
{
	char proc[64];
	snprintf(proc, sizeof proc, "/proc/self/fd/%d", fd_path);
	return getxattr(proc, "trusted.overlay.redirect", NULL, 0) >= 0;
}

/*
 * The same directory in the only layer that has it: there its files are those of the merged tree, which is several
 * times slower to access. A redirected directory continues elsewhere in the lower layers. -1: use the merged tree.
 */
static int only_layer(const struct sources *s, const struct source_entry *t)
{
	const struct open_how how = { .flags = O_PATH | O_DIRECTORY | O_CLOEXEC, .resolve = RESOLVE_BENEATH | RESOLVE_NO_SYMLINKS };
	int found = -1;
	if (t->dir && t->dir->layer >= 0)
		found = openat(t->dir->layer, t->name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	for (int i = 0; (!t->dir || t->dir->layer < 0) && i < s->n_layers; i++) {
		int fd = (int)syscall(SYS_openat2, s->layers[i], *t->path ? t->path : ".", &how, sizeof how);
		if (fd < 0 && errno == ENOENT)
			continue;
		if (fd >= 0 && found < 0) {
			found = fd;
			continue;
		}
		if (fd >= 0)
			close(fd);
		if (found >= 0)
			close(found);
		return -1;
	}
	if (found >= 0 && is_redirected(found)) {
		close(found);
		return -1;
	}
	return found;
}

/* Identifies the working directory, as long as only enter_parent changes it. */
static uint64_t places, here;

void enter_parent(const struct source_entry *t)
{
	if (here == t->place)
		return;
	if (fchdir(t->parent) != 0)
		report_fail(errno, t->path, "cannot enter a directory");
	here = t->place;
}

/* All metadata of a file, with one statx. */
static bool stat_entry(struct source_entry *t)
{
	struct statx x;
	if (statx(t->parent, t->name, AT_SYMLINK_NOFOLLOW, STATX_BASIC_STATS | STATX_BTIME, &x) != 0)
		return false;
	t->st = (struct stat){ .st_mode = x.stx_mode, .st_uid = x.stx_uid, .st_gid = x.stx_gid, .st_size = (off_t)x.stx_size, .st_ino = x.stx_ino,
		               .st_nlink = x.stx_nlink, .st_blocks = (blkcnt_t)x.stx_blocks, .st_rdev = makedev(x.stx_rdev_major, x.stx_rdev_minor),
		               .st_mtim = { x.stx_mtime.tv_sec, x.stx_mtime.tv_nsec } };
	t->has_stat = true;
	t->born = x.stx_mask & STATX_BTIME ? (uint64_t)x.stx_btime.tv_sec * 1000000000 + x.stx_btime.tv_nsec : 0;
	return true;
}

void ensure_stat(struct source_entry *t)
{
	if (!t->has_stat && !stat_entry(t))
		report_fail(errno, t->path, "cannot stat a file");
}

static void to_parent(char *path)
{
	char *slash = strrchr(path, '/');
	*(slash ? slash : path) = 0;
}

char *resolve_path(int root, const char *path, bool follow_last)
{
	char *todo = xstrdup(path), *at = xstrdup(""), target[4097];
	for (int links = 0; *todo;) {
		char *name = todo + strspn(todo, "/"), *end = strchrnul(name, '/');
		char *rest = xstrdup(end), *here = NULL;
		bool is_last = rest[strspn(rest, "/")] == 0;
		*end = 0;
		if (strcmp(name, "..") == 0)
			to_parent(at);
		else if (*name && strcmp(name, ".") != 0) {
			here = join_path(at, name);
			ssize_t n = is_last && !follow_last ? -1 : readlinkat(root, here, target, sizeof target - 1);
			if (n >= 0) {
				if (++links > LINKS_MAX)
					report_fail(ELOOP, path, "too many symbolic links");
				target[n] = 0;
				if (*target == '/')
					*at = 0;
				char *more = xasprintf("%s/%s", target, rest);
				free(rest);
				rest = more;
				free(here);
			} else {
				free(at);
				at = here;
			}
		}
		free(todo);
		todo = rest;
	}
	free(todo);
	return at;
}

void add_rule(struct sources *s, const char *expression, bool keeps)
{
	s->rules = xrealloc(s->rules, (s->n_rules + 1) * sizeof *s->rules);
	if (regcomp(&s->rules[s->n_rules].fits, expression, REG_EXTENDED | REG_NOSUB) != 0)
		report_fail(EINVAL, expression, "not a regular expression");
	s->rules[s->n_rules++].keeps = keeps;
	s->has_exceptions |= keeps;
}

/* The last pattern that matches the path, or a directory above it, decides. */
static bool is_excluded(const struct sources *s, const char *path)
{
	bool out = false;
	for (size_t i = 0; i < s->n_rules; i++) {
		char *part = xstrdup(path);
		while (*part && regexec(&s->rules[i].fits, part, 0, NULL, 0) != 0)
			to_parent(part);
		if (*part)
			out = !s->rules[i].keeps;
		free(part);
	}
	return out;
}

static int by_name(const void *a, const void *b)
{
	return strcmp(*(char *const *)a + 1, *(char *const *)b + 1);
}

/* Names in a directory, sorted, each behind a character for its type; a null pointer at the end. */
static char **list_names(int dir, const char *path)
{
	int fd = openat(dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *d = fd < 0 ? NULL : fdopendir(fd);
	if (!d)
		report_fail(errno, path, "cannot read a directory");
	size_t count = 0, capacity = 32;
	char **names = xmalloc(capacity * sizeof *names);
	for (struct dirent *e; (e = next_entry(d)) != NULL;) {
		if (count + 1 == capacity)
			names = xrealloc(names, (capacity *= 2) * sizeof *names);
		names[count++] = xasprintf("%c%s", e->d_type == DT_REG ? 'f' : '?', e->d_name);
	}
	if (errno)
		report_fail(errno, path, "cannot read a directory");
	closedir(d);
	qsort(names, count, sizeof *names, by_name);
	names[count] = NULL;
	return names;
}

static void visit(struct source_entry *t, const struct visitor *v)
{
	if (t->is_visited)
		return;
	/* An excluded directory is still visited if something in it is included. */
	if (t->dir)
		visit(t->dir, v);
	t->is_visited = true;
	v->enter(v->data, t);
}

static void walk_entry(const struct sources *s, struct source_entry *t, const struct visitor *v)
{
	bool out = *t->below && s->n_rules > 0 && is_excluded(s, t->below);
	if (out && !(s->has_exceptions && S_ISDIR(t->st.st_mode)))
		return;
	if (!out)
		visit(t, v);
	if (!S_ISDIR(t->st.st_mode))
		return;
	t->layer = only_layer(s, t);
	int fd = t->layer >= 0 ? t->layer : openat(s->root, *t->path ? t->path : ".", O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	if (fd < 0)
		report_fail(errno, t->path, "cannot open a directory");
	char **names = list_names(fd, t->path);
	uint64_t place = ++places;
	for (char **n = names; *n; n++) {
		struct source_entry child = { .dir = t, .name = *n + 1, .parent = fd, .place = place, .out = -1, .base = -1, .layer = -1 };
		child.path = join_path(t->path, *n + 1);
		child.below = join_path(t->below, *n + 1);
		if (v->lazy_stat && **n == 'f')
			child.st.st_mode = S_IFREG;
		else
			ensure_stat(&child);
		/* The merged tree does not show them. */
		if (t->layer < 0 || !is_whiteout(&child.st))
			walk_entry(s, &child, v);
		free(child.path);
		free(child.below);
		free(*n);
	}
	free(names);
	close(fd);
	if (t->is_visited && v->leave)
		v->leave(v->data, t);
}

const char *kept_path(const struct sources *s, const char *named)
{
	for (int i = 0; i < s->parents && strchr(named, '/'); i++)
		named = strchr(named, '/') + 1;
	return named;
}

/* `named` is what the source is called, with the names of its parents. */
static bool walk_source(const struct sources *s, const char *named, bool is_found, const struct visitor *v)
{
	/* With `parents` a link that is named stays one, as those below a directory. */
	char *path = resolve_path(s->root, named, s->parents < 0), *dir;
	const char *name, *called = strrchr(named, '/');
	path_split(path, &dir, &name);
	int parent = openat(s->root, *dir ? dir : ".", O_PATH | O_DIRECTORY | O_CLOEXEC);
	struct source_entry t = { .path = path, .name = name, .parent = parent, .place = ++places, .named = named, .out = -1, .base = -1, .layer = -1 };
	if (parent < 0 || !stat_entry(&t)) {
		/* A dangling symlink that a wildcard matched is copied as it is. */
		if (!is_found)
			report_fail(ENOENT, parent < 0 ? dir : path, parent < 0 ? "no parent" : "not found");
		free(path);
		path = resolve_path(s->root, named, false);
		free(dir);
		path_split(path, &dir, &name);
		t.path = path;
		t.name = name;
		t.parent = parent = openat(s->root, *dir ? dir : ".", O_PATH | O_DIRECTORY | O_CLOEXEC);
		t.place = ++places;
		if (parent < 0 || !stat_entry(&t))
			report_fail(errno, named, "cannot stat a file");
	}
	/*
	 * Exclude patterns match a file by its name, and a directory's contents relative to it. With `parents` they match the
	 * preserved path.
	 */
	bool is_directory = S_ISDIR(t.st.st_mode), keeps_parents = s->parents >= 0;
	char *below = xstrdup(keeps_parents ? kept_path(s, named) : is_directory ? "" : called ? called + 1 : named);
	bool out = !keeps_parents && s->n_rules > 0 && (is_found || !is_directory) && is_excluded(s, called ? called + 1 : named);
	t.below = below;
	if (!out)
		walk_entry(s, &t, v);
	free(below);
	free(dir);
	free(path);
	close(parent);
	return !out;
}

/* Of a part that is kept, as in --exclude, ** stands for any directories or none. */
static bool is_any_depth(const struct sources *s, const char *at, const char *part)
{
	int depth = *at != 0;
	for (const char *c = at; *c; c++)
		depth += *c == '/';
	return s->parents >= 0 && depth >= s->parents && strcmp(part, "**") == 0;
}

static size_t walk_matches(const struct sources *s, const char *at, const char *pattern, const struct visitor *v);

/* Matches in a directory and in those below it. A directory that matched itself is not searched. */
static size_t walk_at_any_depth(const struct sources *s, const char *at, const char *pattern, const struct visitor *v)
{
	while (strncmp(pattern, "**/", 3) == 0)
		pattern += 3;
	if (strcmp(pattern, "**") == 0)
		pattern = "*";
	size_t count = walk_matches(s, at, pattern, v);
	char *path = resolve_path(s->root, at, true);
	int fd = openat(s->root, *path ? path : ".", O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	char **names = fd < 0 ? NULL : list_names(fd, path);
	bool takes_whole = !strchr(pattern, '/');
	for (char **n = names; n && *n; n++) {
		struct stat st;
		char *named = join_path(at, *n + 1);
		if (**n != 'f' && fstatat(fd, *n + 1, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISDIR(st.st_mode) &&
		    !(takes_whole && fnmatch(pattern, *n + 1, 0) == 0) && (s->has_exceptions || !is_excluded(s, kept_path(s, named))))
			count += walk_at_any_depth(s, named, pattern, v);
		free(named);
		free(*n);
	}
	free(names);
	free(path);
	if (fd >= 0)
		close(fd);
	return count;
}

/* Each component of a pattern matches one name; intermediate symlinks are followed. */
static size_t walk_matches(const struct sources *s, const char *at, const char *pattern, const struct visitor *v)
{
	const char *end = strchrnul(pattern, '/');
	char *part = strndup(pattern, (size_t)(end - pattern));
	if (is_any_depth(s, at, part)) {
		free(part);
		return walk_at_any_depth(s, at, *end ? end + 1 : "*", v);
	}
	char *path = resolve_path(s->root, at, true);
	int fd = openat(s->root, *path ? path : ".", O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	size_t count = 0;
	if (fd >= 0) {
		char **names = list_names(fd, path);
		for (char **n = names; *n; n++) {
			if (fnmatch(part, *n + 1, 0) == 0) {
				char *named = join_path(at, *n + 1);
				count += *end ? walk_matches(s, named, end + 1, v) : walk_source(s, named, true, v);
				free(named);
			}
			free(*n);
		}
		free(names);
		close(fd);
	}
	free(path);
	free(part);
	return count;
}

size_t walk_sources(const struct sources *s, const char *pattern, const struct visitor *v)
{
	char *clean = path_clean(*pattern == '/' ? pattern : join_path("/", pattern));
	size_t count = s->has_patterns && strpbrk(clean, "*?[\\") ? walk_matches(s, "", clean, v) : walk_source(s, clean, false, v);
	free(clean);
	return count;
}
