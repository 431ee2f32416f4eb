/* Copies one file: as a hard link where that is equivalent, else its contents and metadata. */
#include "copy.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>

/* chmod(1): [ugoa]*[-+=]([rwxXst]*|[ugo]), several with commas; or digits. */
static mode_t new_mode(const char *spec, mode_t now, bool is_directory)
{
	if (isdigit((unsigned char)*spec))
		return (mode_t)strtoul(spec, NULL, 8) & 07777;
	now &= 07777;
	for (const char *s = spec; *s; s += *s == ',') {
		mode_t who = 0;
		for (; *s && strchr("ugoa", *s); s++)
			who |= *s == 'u' ? 04700 : *s == 'g' ? 02070 : *s == 'o' ? 01007 : 07777;
		if (!who)
			who = 07777;
		if (!*s || !strchr("+-=", *s))
			report_fail(EINVAL, spec, "not a mode: use octal digits or a form like u+x");
		while (*s && strchr("+-=", *s)) {
			char how = *s++;
			mode_t bits = 0;
			/* What another class has: 0111 gives it to all three. */
			if (*s && strchr("ugo", *s))
				bits = (now >> (*s == 'u' ? 6 : *s == 'g' ? 3 : 0) & 07) * 0111, s++;
			for (; *s && strchr("rwxXst", *s); s++)
				bits |= *s == 'r' ? 0444 : *s == 'w' ? 0222 : *s == 'x' ? 0111 : *s == 's' ? 06000 : *s == 't' ? 01000
				        : is_directory || (now & 0111) ? 0111 : 0;
			bits &= who;
			now = how == '+' ? now | bits : how == '-' ? now & ~bits : (now & ~(who & 0777)) | bits;
		}
		if (*s && *s != ',')
			report_fail(EINVAL, spec, "not a mode: use octal digits or a form like u+x");
	}
	return now;
}

void set_metadata(const struct copy_state *c, const struct source_entry *t, const char *name, const char *path)
{
	const struct copy_options *o = c->o;
	const struct stat *st = &t->st;
	if (lchown(name, o->has_owner ? o->uid : st->st_uid, o->has_owner ? o->gid : st->st_gid) != 0)
		report_fail(errno, path, "cannot set a file's owner");
	if (!S_ISLNK(st->st_mode) &&
	    chmod_here(name, o->mode ? new_mode(o->mode, st->st_mode, S_ISDIR(st->st_mode)) : st->st_mode & 07777) != 0)
		report_fail(errno, path, "cannot set a mode");
}

void copy_attributes(const struct source_entry *t, int to, const char *name, const char *path)
{
	char names[65536], *value = NULL;
	enter_fd(t->parent, path);
	ssize_t size = llistxattr(t->name, names, sizeof names);
	for (char *n = names; n < names + size; n += strlen(n) + 1) {
		if (is_overlay_xattr(n))
			continue;
		value = xrealloc(value, 65536);
		enter_fd(t->parent, path);
		ssize_t length = lgetxattr(t->name, n, value, 65536);
		enter_fd(to, path);
		if (length < 0 || (lsetxattr(name, n, value, (size_t)length, 0) != 0 && errno != ENOTSUP && errno != EPERM))
			report_fail(errno, path, "cannot copy the extended attribute %s", n);
	}
	free(value);
}

/* Uses copy_file_range where possible, and preserves holes. */
static void copy_data(struct copy_state *c, const struct source_entry *t, int out, const char *path)
{
	int in = openat(t->parent, t->name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
	if (in < 0)
		report_fail(errno, t->path, "cannot open a file");
	off_t at = 0, size = t->st.st_size;
	bool has_holes = (uint64_t)t->st.st_blocks * 512 < (uint64_t)size, in_kernel = true;
	while (at < size) {
		off_t end = size;
		if (has_holes) {
			off_t data = lseek(in, at, SEEK_DATA);
			if (data < 0 && errno == ENXIO)
				break;
			at = data < 0 ? at : data;
			end = lseek(in, at, SEEK_HOLE);
			if (end < 0)
				end = size;
		}
		while (at < end) {
			off_t from = at, to = at;
			ssize_t n = in_kernel ? copy_file_range(in, &from, out, &to, (size_t)(end - at), 0) : -1;
			if (n <= 0) {
				in_kernel = false;
				n = pread(in, c->buffer, end - at < COPY_BUFFER ? (size_t)(end - at) : COPY_BUFFER, at);
				if (n > 0 && pwrite(out, c->buffer, (size_t)n, at) != n)
					report_fail(errno ? errno : ENOSPC, path, "cannot write a file");
			}
			if (n < 0)
				report_fail(errno, t->path, "cannot read a file");
			if (n == 0)
				report_fail(EIO, t->path, "a file is shorter than its size");
			at += n;
		}
	}
	if (has_holes && ftruncate(out, size) != 0)
		report_fail(errno, path, "cannot extend a sparse file");
	close(in);
}

/* Hard-links the file from the uppermost layer that has it. */
static bool link_from_layer(struct copy_state *c, const struct source_entry *t, int to, const char *name)
{
	const struct copy_options *o = c->o;
	const struct stat *st = &t->st;
	if (!c->can_link || (uint64_t)st->st_size < o->linked_bytes_min || (o->has_owner && (o->uid != st->st_uid || o->gid != st->st_gid)) ||
	    (o->mode && new_mode(o->mode, st->st_mode, false) != (st->st_mode & 07777)))
		return false;
	if (t->dir && t->dir->layer >= 0)
		return linkat(t->dir->layer, t->name, to, name, 0) == 0;
	for (int i = 0; i < o->sources.n_layers; i++) {
		struct stat found;
		if (fstatat(o->sources.layers[i], t->path, &found, AT_SYMLINK_NOFOLLOW) != 0)
			continue;
		/* A symlink in a lower layer may have resolved to another file. */
		if (found.st_dev != c->dev || found.st_ino != st->st_ino || found.st_size != st->st_size || !S_ISREG(found.st_mode))
			return false;
		/* Fails with EMLINK at the limit of hard links. */
		return linkat(o->sources.layers[i], t->path, to, name, 0) == 0;
	}
	return false;
}

static bool link_to_copy(struct copy_state *c, const struct source_entry *t, int to, const char *name, const char *path)
{
	if (t->st.st_nlink < 2)
		return false;
	struct copied **bucket = &c->links[t->st.st_ino % LINK_BUCKETS];
	for (struct copied *l = *bucket; l; l = l->next)
		if (l->ino == t->st.st_ino)
			return linkat(c->upper, l->path, to, name, 0) == 0;
	struct copied *l = xmalloc(sizeof *l);
	*l = (struct copied){ .ino = t->st.st_ino, .path = xstrdup(path), .next = *bucket };
	*bucket = l;
	return false;
}

/* Uses as few system calls as possible: a context may have very many small files. False: the file is not small. */
static bool copy_small(struct copy_state *c, const struct source_entry *t, int to, const char *name, const char *path)
{
	const struct copy_options *o = c->o;
	const struct stat *st = &t->st;
	if (st->st_size > COPY_BUFFER || (uint64_t)st->st_blocks * 512 < (uint64_t)st->st_size)
		return false;
	int in = openat(t->parent, t->name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
	if (in < 0)
		report_fail(errno, t->path, "cannot open a file");
	for (off_t at = 0; at < st->st_size;) {
		ssize_t n = read(in, c->buffer + at, (size_t)(st->st_size - at));
		if (n < 0 && errno == EINTR)
			continue;
		if (n <= 0)
			report_fail(n < 0 ? errno : EIO, t->path, n < 0 ? "cannot read a file" : "a file is shorter than its size");
		at += n;
	}
	bool has_attributes = flistxattr(in, NULL, 0) > 0;
	close(in);
	int out = openat(to, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	if (out < 0)
		report_fail(errno, path, "cannot create a file");
	write_all(out, c->buffer, (size_t)st->st_size, path);
	struct timespec times[2] = { st->st_mtim, st->st_mtim };
	uid_t uid = o->has_owner ? o->uid : st->st_uid;
	gid_t gid = o->has_owner ? o->gid : st->st_gid;
	struct stat made;
	if (fstat(out, &made) != 0 || ((made.st_uid != uid || made.st_gid != gid) && fchown(out, uid, gid) != 0) ||
	    fchmod(out, o->mode ? new_mode(o->mode, st->st_mode, false) : st->st_mode & 07777) != 0 || futimens(out, times) != 0)
		report_fail(errno, path, "cannot set a file's owner, mode and time");
	if (close(out) != 0)
		report_fail(errno, path, "cannot close a file");
	if (has_attributes)
		copy_attributes(t, to, name, path);
	return true;
}

void make_file(struct copy_state *c, struct source_entry *t, const struct source_entry *into, const char *name, const char *path)
{
	struct stat st;
	int to = into->out, base = into->base;
	bool is_here = !into->is_new && fstatat(to, name, &st, AT_SYMLINK_NOFOLLOW) == 0;
	if (is_here || (base >= 0 && fstatat(base, name, &st, AT_SYMLINK_NOFOLLOW) == 0)) {
		if (S_ISDIR(st.st_mode))
			report_fail(EISDIR, path, "cannot replace a directory with a file");
		if (is_here && unlinkat(to, name, 0) != 0)
			report_fail(errno, path, "cannot remove the existing file");
	}
	c->entries++;
	if (!t->has_stat && t->dir->layer >= 0 && linkat(t->dir->layer, t->name, to, name, 0) == 0) {
		c->linked++;
		return;
	}
	ensure_stat(t);
	mode_t type = t->st.st_mode & S_IFMT;
	if (type == S_IFREG) {
		if (link_from_layer(c, t, to, name)) {
			c->linked++;
			return;
		}
		if (link_to_copy(c, t, to, name, path) || copy_small(c, t, to, name, path))
			return;
		int fd = openat(to, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
		if (fd < 0)
			report_fail(errno, path, "cannot create a file");
		copy_data(c, t, fd, path);
		if (close(fd) != 0)
			report_fail(errno, path, "cannot close a file");
	} else if (type == S_IFLNK) {
		char target[4097];
		ssize_t n = readlinkat(t->parent, t->name, target, sizeof target - 1);
		if (n < 0)
			report_fail(errno, t->path, "cannot read a symbolic link");
		target[n] = 0;
		if (symlinkat(target, to, name) != 0)
			report_fail(errno, path, "cannot create a symbolic link");
	} else if (type == S_IFSOCK)
		return;
	else if (mknodat(to, name, type | 0600, t->st.st_rdev) != 0)
		report_fail(errno, path, "cannot create a device or fifo");
	enter_fd(to, path);
	set_metadata(c, t, name, path);
	copy_attributes(t, to, name, path);
	enter_fd(to, path);
	struct timespec times[2] = { t->st.st_mtim, t->st.st_mtim };
	if (utimensat(AT_FDCWD, name, times, AT_SYMLINK_NOFOLLOW) != 0)
		report_fail(errno, path, "cannot set times");
}
