/*
 * Compares a volume with the tree in memory, and computes its digest. A container may change the volume meanwhile: no
 * link is followed, and a file that disappears or is replaced is left to the next pass.
 */
#include "volume.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <search.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* A directory that is being scanned. The stream enters it only if something in it has changed. */
struct level {
	struct level *parent;
	const char *name;
	int fd, depth;
	bool is_new, is_entered;
};

/* The first name of a file with several. */
struct first_link {
	struct inode_state *inode;
	char *path;
};

struct scan {
	const struct scan_options *o;
	dev_t dev;
	void *links; /* a tsearch tree of first_link */
	SHA256_CTX tree;
};

static char block[VOLUME_BLOCK];

void release_inode(struct inode_state *inode)
{
	if (!inode || --inode->references > 0)
		return;
	for (size_t i = 0; i < inode->n_children; i++) {
		release_inode(inode->children[i].inode);
		free(inode->children[i].name);
	}
	free(inode->children);
	free(inode->blocks);
	free(inode);
}

static int by_name(const void *a, const void *b)
{
	return strcmp(((const struct child *)a)->name, ((const struct child *)b)->name);
}

struct child *find_child(const struct inode_state *directory, const char *name)
{
	if (!directory || directory->n_children == 0)
		return NULL;
	const struct child key = { .name = (char *)name };
	return bsearch(&key, directory->children, directory->n_children, sizeof key, by_name);
}

static int by_inode(const void *a, const void *b)
{
	const struct inode_state *x = ((const struct first_link *)a)->inode, *y = ((const struct first_link *)b)->inode;
	return x->ino != y->ino ? (x->ino > y->ino) - (x->ino < y->ino) : (x->dev > y->dev) - (x->dev < y->dev);
}

static void free_link(void *link)
{
	free(((struct first_link *)link)->path);
	free(link);
}

static char *path_of(const struct level *l, const char *name)
{
	if (!l->parent)
		return xstrdup(name);
	char *directory = path_of(l->parent, l->name), *path = xasprintf("%s/%s", directory, name);
	free(directory);
	return path;
}

static void enter(struct level *l)
{
	if (l->is_entered)
		return;
	l->is_entered = true;
	if (!l->parent)
		return;
	enter(l->parent);
	stream_put_op(l->is_new ? OP_MKDIR : OP_ENTER);
	stream_put_text(l->name);
}

static void put_named(struct level *l, enum volume_op op, const char *name)
{
	enter(l);
	stream_put_op(op);
	stream_put_text(name);
}

/* Reads the metadata, and begins the file's digest with it. `fd` -1: of `name` in the working directory. */
static char *read_metadata(int fd, const char *name, const struct stat *st, struct metadata *m, SHA256_CTX *ctx)
{
	*m = (struct metadata){
		.size = S_ISREG(st->st_mode) ? (uint64_t)st->st_size : 0,
		.rdev = S_ISCHR(st->st_mode) || S_ISBLK(st->st_mode) ? st->st_rdev : 0,
		.mtime_seconds = st->st_mtim.tv_sec, .mtime_nanos = (uint32_t)st->st_mtim.tv_nsec,
		.mode = st->st_mode, .uid = st->st_uid, .gid = st->st_gid,
	};
	char *xattrs = read_xattrs(fd, name, &m->xattr_bytes);
	SHA256_Init(ctx);
	SHA256_Update(ctx, m, sizeof *m);
	SHA256_Update(ctx, xattrs, m->xattr_bytes);
	/* Not in the digest: file systems differ in what they allocate. */
	m->is_sparse = (uint64_t)st->st_blocks * 512 < m->size;
	return xattrs;
}

static void put_metadata(const struct metadata *m, const char *xattrs)
{
	stream_put(m, sizeof *m);
	stream_put(xattrs, m->xattr_bytes);
}

static struct inode_state *replace_inode(struct child *c, const struct stat *st)
{
	release_inode(c->inode);
	c->inode = xmalloc(sizeof *c->inode);
	*c->inode = (struct inode_state){ .references = 1, .type = st->st_mode & S_IFMT, .dev = st->st_dev, .ino = st->st_ino };
	return c->inode;
}

static bool is_same_inode(const struct inode_state *inode, const struct stat *st)
{
	return inode && inode->ino == st->st_ino && inode->dev == st->st_dev && inode->type == (st->st_mode & S_IFMT);
}

static void set_ctime(const struct scan *s, struct inode_state *inode, const struct stat *st)
{
	inode->ctime = st->st_ctim;
	inode->is_current = st->st_dev == s->dev && st->st_ctim.tv_sec < s->o->settled_before;
}

static struct block_hash read_block(int fd, const struct extent *e, const struct level *l, const char *name)
{
	struct block_hash hash;
	if (hash_block(fd, e, block, &hash) != 0)
		report_fail(errno, path_of(l, name), "cannot read a file");
	return hash;
}

static void scan_blocks(const struct scan *s, int fd, const struct metadata *m, const struct level *l, const struct child *c, SHA256_CTX *ctx)
{
	struct inode_state *inode = c->inode;
	if (!s->o->sends && !m->is_sparse)
		hash_in_parallel(fd, m->size, inode);
	struct block_hash *before = inode->blocks;
	uint64_t n_before = inode->n_blocks, data_offset = 0;
	inode->n_blocks = m->size / VOLUME_BLOCK + (m->size % VOLUME_BLOCK > 0);
	/* The hashes of holes are never written, so they take no memory. */
	inode->blocks = calloc(inode->n_blocks + 1, sizeof *inode->blocks);
	if (!inode->blocks)
		report_fail(ENOMEM, path_of(l, c->name), "a file is too large");
	for (uint64_t i = 0; i < inode->n_blocks; i++) {
		struct extent e = { i * VOLUME_BLOCK, i + 1 < inode->n_blocks ? VOLUME_BLOCK : m->size - i * VOLUME_BLOCK };
		struct block_hash old = i < n_before ? before[i] : (struct block_hash){ 0 }, hash = old;
		if (s->o->sends || is_marked(&old) || i + 1 >= n_before || i + 1 == inode->n_blocks) {
			if (m->is_sparse && data_offset <= e.offset) {
				off_t next = lseek(fd, (off_t)e.offset, SEEK_DATA);
				data_offset = next >= 0 ? (uint64_t)next : errno == ENXIO ? m->size : e.offset;
			}
			hash = data_offset >= e.offset + e.length ? (struct block_hash){ 0 } : read_block(fd, &e, l, c->name);
		}
		bool has_data = hash.half[0] || hash.half[1];
		if (has_data) {
			inode->blocks[i] = hash;
			SHA256_Update(ctx, &i, sizeof i);
			SHA256_Update(ctx, &hash, sizeof hash);
		}
		/* Zeros that a database has written to reserve space stay allocated. */
		if (!s->o->sends || (memcmp(&hash, &old, sizeof hash) == 0 && (i < n_before || m->is_sparse)))
			continue;
		enum volume_op op = !m->is_sparse ? OP_DATA : has_data ? OP_SPARSE : OP_HOLE;
		stream_put_op(op);
		stream_put(&e, sizeof e);
		if (op != OP_HOLE)
			stream_put(block, e.length);
	}
	free(before);
}

/* -1 if the name is no regular file any more. O_PATH comes first, since opening a device may have effects. */
static int open_regular(const struct level *l, const char *name, struct stat *st)
{
	int path = openat(l->fd, name, O_PATH | O_NOFOLLOW | O_CLOEXEC), fd = -1;
	if (path < 0 && errno == ENOENT)
		return -1;
	if (path < 0 || fstat(path, st) != 0)
		report_fail(errno, path_of(l, name), "cannot open a file");
	if (S_ISREG(st->st_mode)) {
		char proc[32];
		snprintf(proc, sizeof proc, "/proc/self/fd/%d", path);
		fd = open(proc, O_RDONLY | O_NOATIME | O_CLOEXEC);
		if (fd < 0)
			report_fail(errno, path_of(l, name), "cannot open a file");
	}
	close(path);
	return fd;
}

static bool scan_file(struct scan *s, struct level *l, struct child *c, struct stat *st)
{
	int fd = open_regular(l, c->name, st);
	if (fd < 0)
		return false;
	if (c->inode && c->inode->is_resumed) {
		c->inode->is_resumed = false;
		c->inode->dev = st->st_dev;
		c->inode->ino = st->st_ino;
	}
	bool is_new = !is_same_inode(c->inode, st);
	set_ctime(s, is_new ? replace_inode(c, st) : c->inode, st);
	struct metadata m;
	SHA256_CTX ctx;
	char *xattrs = read_metadata(fd, c->name, st, &m, &ctx);
	if (s->o->sends) {
		put_named(l, is_new ? OP_CREATE : OP_UPDATE, c->name);
		put_metadata(&m, xattrs);
	}
	scan_blocks(s, fd, &m, l, c, &ctx);
	if (s->o->sends)
		stream_put_op(OP_CLOSE);
	SHA256_Final(c->inode->digest, &ctx);
	free(xattrs);
	close(fd);
	return true;
}

static bool scan_special(struct scan *s, struct level *l, struct child *c, const struct stat *st)
{
	char target[PATH_MAX + 1];
	ssize_t length = S_ISLNK(st->st_mode) ? readlinkat(l->fd, c->name, target, PATH_MAX) : 0;
	if (length < 0 && (errno == ENOENT || errno == EINVAL))
		return false;
	if (length < 0 || fchdir(l->fd) != 0)
		report_fail(errno, path_of(l, c->name), "cannot read a special file");
	target[length] = 0;
	set_ctime(s, replace_inode(c, st), st);
	struct metadata m;
	SHA256_CTX ctx;
	char *xattrs = read_metadata(-1, c->name, st, &m, &ctx);
	SHA256_Update(&ctx, target, (size_t)length);
	SHA256_Final(c->inode->digest, &ctx);
	if (s->o->sends) {
		put_named(l, OP_SPECIAL, c->name);
		put_metadata(&m, xattrs);
		stream_put_text(target);
	}
	free(xattrs);
	return true;
}

static void scan_directory(struct scan *s, struct level *l, struct inode_state *inode);

static bool scan_subdirectory(struct scan *s, struct level *l, struct child *c)
{
	struct level below = { .parent = l, .name = c->name, .depth = l->depth + 1 };
	if (below.depth > VOLUME_DEPTH_MAX)
		report_fail(ELOOP, c->name, "more than %d levels of directories", VOLUME_DEPTH_MAX);
	below.fd = openat(l->fd, c->name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_NOATIME | O_CLOEXEC);
	if (below.fd < 0 && (errno == ENOENT || errno == ENOTDIR || errno == ELOOP))
		return false;
	if (below.fd < 0)
		report_fail(errno, path_of(l, c->name), "cannot open a directory");
	/* Another directory in the same place is compared with the old one's contents. */
	below.is_new = !c->inode || c->inode->type != S_IFDIR;
	scan_directory(s, &below, below.is_new ? replace_inode(c, &(struct stat){ .st_mode = S_IFDIR }) : c->inode);
	close(below.fd);
	return true;
}

static bool is_excluded(const struct scan *s, const struct level *l, const char *name)
{
	if (l->parent || !s->o->excluded)
		return false;
	for (char *const *excluded = s->o->excluded; *excluded; excluded++)
		if (strcmp(*excluded, name) == 0)
			return true;
	return false;
}

/* Returns false if the name is gone. */
static bool scan_child(struct scan *s, struct level *l, struct child *c)
{
	struct stat st;
	if (fstatat(l->fd, c->name, &st, AT_SYMLINK_NOFOLLOW) != 0) {
		if (errno != ENOENT)
			report_fail(errno, path_of(l, c->name), "cannot stat a file");
		return false;
	}
	SHA256_Update(&s->tree, c->name, strlen(c->name) + 1);
	if (S_ISDIR(st.st_mode))
		return scan_subdirectory(s, l, c);
	struct first_link key = { .inode = &(struct inode_state){ .dev = st.st_dev, .ino = st.st_ino } };
	struct first_link **found = st.st_nlink > 1 ? tfind(&key, &s->links, by_inode) : NULL;
	if (found) {
		if (c->inode != (*found)->inode) {
			(*found)->inode->references++;
			release_inode(c->inode);
			c->inode = (*found)->inode;
			if (s->o->sends) {
				put_named(l, OP_LINK, c->name);
				stream_put_text((*found)->path);
			}
		}
		SHA256_Update(&s->tree, "l", 1);
		SHA256_Update(&s->tree, (*found)->path, strlen((*found)->path) + 1);
		return true;
	}
	bool is_unchanged = is_same_inode(c->inode, &st) && c->inode->is_current && c->inode->ctime.tv_sec == st.st_ctim.tv_sec &&
	                    c->inode->ctime.tv_nsec == st.st_ctim.tv_nsec;
	if (!is_unchanged && !(S_ISREG(st.st_mode) ? scan_file(s, l, c, &st) : scan_special(s, l, c, &st)))
		return false;
	SHA256_Update(&s->tree, "f", 1);
	SHA256_Update(&s->tree, c->inode->digest, sizeof c->inode->digest);
	if (st.st_nlink > 1) {
		struct first_link *link = xmalloc(sizeof *link);
		*link = (struct first_link){ c->inode, path_of(l, c->name) };
		found = tsearch(link, &s->links, by_inode);
		if (!found)
			report_fail(ENOMEM, link->path, "cannot record a hard link");
		if (*found != link)
			free_link(link);
	}
	return true;
}

/* The directory's names in order, each once: one that is renamed meanwhile may be read twice. */
static struct child *list_children(const struct level *l, size_t *count)
{
	int fd = openat(l->fd, ".", O_RDONLY | O_DIRECTORY | O_NOATIME | O_CLOEXEC);
	DIR *d = fd < 0 ? NULL : fdopendir(fd);
	struct child *all = NULL;
	size_t listed = 0, capacity = 0;
	for (struct dirent *e; d && (e = next_entry(d)) != NULL;) {
		if (listed == capacity)
			all = xrealloc(all, (capacity = capacity * 2 + 8) * sizeof *all);
		all[listed++] = (struct child){ .name = xstrdup(e->d_name) };
	}
	if (errno != 0 && errno != ENOENT)
		report_fail(errno, path_of(l, "."), "cannot read a directory");
	if (d)
		closedir(d);
	if (listed > 0)
		qsort(all, listed, sizeof *all, by_name);
	*count = 0;
	for (size_t i = 0; i < listed; i++)
		if (*count > 0 && by_name(&all[i], &all[*count - 1]) == 0)
			free(all[i].name);
		else
			all[(*count)++] = all[i];
	return all;
}

static void remove_child(const struct scan *s, struct level *l, struct child *c)
{
	if (c->inode && s->o->sends)
		put_named(l, OP_REMOVE, c->name);
	release_inode(c->inode);
	free(c->name);
}

static void scan_directory(struct scan *s, struct level *l, struct inode_state *inode)
{
	struct stat st;
	if (fstat(l->fd, &st) != 0)
		report_fail(errno, path_of(l, "."), "cannot stat a directory");
	struct metadata m;
	SHA256_CTX ctx;
	unsigned char digest[SHA256_DIGEST_LENGTH];
	char *xattrs = read_metadata(l->fd, l->name, &st, &m, &ctx);
	SHA256_Final(digest, &ctx);
	if (s->o->sends && memcmp(digest, inode->digest, sizeof digest) != 0)
		enter(l);
	memcpy(inode->digest, digest, sizeof digest);
	SHA256_Update(&s->tree, "d", 1);
	SHA256_Update(&s->tree, digest, sizeof digest);

	size_t listed, kept = 0, next = 0;
	struct child *children = list_children(l, &listed);
	/* Removals come first, so that their space is free for what follows. */
	for (size_t i = 0; i < inode->n_children; i++) {
		struct child *old = &inode->children[i];
		while (next < listed && by_name(&children[next], old) < 0)
			next++;
		if (next < listed && by_name(&children[next], old) == 0) {
			children[next].inode = old->inode;
			old->inode = NULL;
		}
		remove_child(s, l, old);
	}
	free(inode->children);
	for (size_t i = 0; i < listed; i++)
		if (!is_excluded(s, l, children[i].name) && scan_child(s, l, &children[i]))
			children[kept++] = children[i];
		else
			remove_child(s, l, &children[i]);
	inode->children = children;
	inode->n_children = kept;
	SHA256_Update(&s->tree, "", 1);
	if (l->is_entered) {
		stream_put_op(OP_LEAVE);
		put_metadata(&m, xattrs);
	}
	free(xattrs);
}

void scan_volume(int fd, struct inode_state *root, const struct scan_options *o, unsigned char digest[SHA256_DIGEST_LENGTH])
{
	struct stat st;
	if (fstat(fd, &st) != 0)
		report_fail(errno, NULL, "cannot stat the volume");
	struct scan s = { .o = o, .dev = st.st_dev };
	SHA256_Init(&s.tree);
	scan_directory(&s, &(struct level){ .name = ".", .fd = fd }, root);
	SHA256_Final(digest, &s.tree);
	tdestroy(s.links, free_link);
}
