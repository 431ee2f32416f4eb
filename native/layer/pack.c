/* pack: a directory becomes a tar, in the order of names, so that the same tree gives the same bytes. */
#include "layer.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <unistd.h>

#define COPY_BUFFER (1024 * 1024)
#define GATHER_BYTES (128 * 1024)
#define LARGE_BYTES (8 * 1024 * 1024)
#define BLOCK 512

static const char NO_BYTES[BLOCK];

/* Hard-linked files, by inode: the later names become links to the first. */
struct linked {
	dev_t dev;
	ino_t ino;
	char *path;
	struct linked *next;
};

struct pack {
	const struct pack_options *o;
	struct archive *tar;
	struct sink sink;
	struct linked **links;
	size_t n_links, n_buckets; /* a power of two */
	char *buffer, *gathered;
	size_t n_gathered;
	uint64_t size_bytes, entries;
	bool has_holes;
	int depth; /* of the entry that is being packed; the first one has 0 */
};

/* Buffers small writes, each of which would be a system call or a call of the compressor. */
static void put(struct pack *p, const void *data, size_t size)
{
	if (size > GATHER_BYTES - p->n_gathered) {
		sink_add(&p->sink, p->gathered, p->n_gathered);
		p->n_gathered = 0;
	}
	if (size > GATHER_BYTES) {
		sink_add(&p->sink, data, size);
		return;
	}
	memcpy(p->gathered + p->n_gathered, data, size);
	p->n_gathered += size;
}

static la_ssize_t pack_write(struct archive *a, void *data, const void *bytes, size_t size)
{
	(void)a;
	put(data, bytes, size);
	return (la_ssize_t)size;
}

static void add_xattr(void *entry, const char *name, const void *value, size_t length)
{
	archive_entry_xattr_add_entry(entry, name, value, length);
}

static void read_xattrs(struct archive_entry *e, int fd_link, int data, const char *path)
{
	/* Most files have none, which flistxattr on the open file shows fastest. */
	if (data < 0 || flistxattr(data, NULL, 0) > 0)
		each_xattr(fd_link, path, add_xattr, e);
}

static bool is_opaque(int fd_path)
{
	char proc[64], value[2] = "";
	snprintf(proc, sizeof proc, "/proc/self/fd/%d", fd_path);
	return getxattr(proc, OPAQUE_XATTR, value, sizeof value) == 1 && value[0] == 'y';
}

static struct linked **bucket_of(const struct pack *p, dev_t dev, ino_t ino)
{
	return &p->links[(ino ^ dev) & (p->n_buckets - 1)];
}

/* A copied context consists entirely of hard links. */
static void grow_links(struct pack *p)
{
	struct linked **old = p->links;
	size_t n_old = p->n_buckets;
	p->n_buckets = n_old ? 2 * n_old : 4096;
	p->links = xmalloc(p->n_buckets * sizeof *p->links);
	memset(p->links, 0, p->n_buckets * sizeof *p->links);
	for (size_t i = 0; i < n_old; i++)
		for (struct linked *l = old[i], *next; l; l = next) {
			struct linked **bucket = bucket_of(p, l->dev, l->ino);
			next = l->next;
			l->next = *bucket;
			*bucket = l;
		}
	free(old);
}

static const char *first_name(struct pack *p, const struct stat *st, const char *path)
{
	if (p->n_links == p->n_buckets)
		grow_links(p);
	struct linked **bucket = bucket_of(p, st->st_dev, st->st_ino);
	for (struct linked *l = *bucket; l; l = l->next)
		if (l->ino == st->st_ino && l->dev == st->st_dev)
			return l->path;
	struct linked *l = xmalloc(sizeof *l);
	*l = (struct linked){ st->st_dev, st->st_ino, xstrdup(path), *bucket };
	*bucket = l;
	p->n_links++;
	return NULL;
}

/* Describes the holes of a file that has any, so that they stay holes on the other side. */
static bool describe_holes(struct archive_entry *e, int fd, const struct stat *st)
{
	if ((uint64_t)st->st_blocks * 512 >= (uint64_t)st->st_size)
		return false;
	off_t at = 0;
	while (at < st->st_size) {
		off_t data = lseek(fd, at, SEEK_DATA);
		if (data < 0) {
			/* ENXIO: nothing but a hole up to the end. */
			if (errno == ENXIO && at == 0)
				archive_entry_sparse_add_entry(e, 0, 0);
			break;
		}
		off_t hole = lseek(fd, data, SEEK_HOLE);
		if (hole < 0)
			break;
		if (data == 0 && hole >= st->st_size)
			return false;
		archive_entry_sparse_add_entry(e, data, hole - data);
		at = hole;
	}
	lseek(fd, 0, SEEK_SET);
	return true;
}

static void write_header(struct pack *p, struct archive_entry *e, const char *path)
{
	p->entries++;
	if (archive_write_header(p->tar, e) < ARCHIVE_WARN)
		report_fail(EINVAL, path, "cannot write a tar header: %s", archive_error_string(p->tar));
}

static void write_chunk(struct pack *p, const char *data, ssize_t size, const char *path, bool is_plain)
{
	if (size < 0)
		report_fail((int)-size, path, "cannot read a file");
	if (is_plain)
		put(p, data, (size_t)size);
	else if (archive_write_data(p->tar, data, (size_t)size) < 0)
		report_fail(EIO, path, "cannot write a tar: %s", archive_error_string(p->tar));
}

/* A file that grows or shrinks while it is read keeps the size of its header: cut, or filled up with zeros. */
static void write_data(struct pack *p, int fd, const struct stat *st, const char *path, bool is_plain)
{
	off_t left = st->st_size;
	struct readahead *ahead = left >= LARGE_BYTES ? readahead_start(fd, left) : NULL;
	while (left > 0) {
		const char *data = p->buffer;
		size_t want = left < COPY_BUFFER ? (size_t)left : COPY_BUFFER;
		ssize_t n = ahead ? readahead_next(ahead, &data) : read(fd, p->buffer, want);
		if (!ahead && n < 0) {
			if (errno == EINTR)
				continue;
			n = -errno;
		}
		if (n == 0) {
			memset(p->buffer, 0, want);
			n = (ssize_t)want;
		}
		write_chunk(p, data, n, path, is_plain);
		left -= n;
	}
	if (ahead)
		readahead_end(ahead);
	if (is_plain)
		put(p, NO_BYTES, (size_t)(-st->st_size & (BLOCK - 1)));
	p->size_bytes += (uint64_t)st->st_size;
}

/* Whole seconds, as dockerd: an extended header for each file would be a kilobyte of tar. Nanoseconds, set here, would be written
 * for those entries only that need an extended header for something else. */
static int64_t time_of(const struct pack *p, const struct stat *st)
{
	int64_t seconds = p->o->no_times ? 0 : st->st_mtim.tv_sec;
	return seconds < p->o->oldest ? p->o->oldest : seconds > p->o->newest ? p->o->newest : seconds;
}

static void set_time(const struct pack *p, struct archive_entry *e, const struct stat *st)
{
	archive_entry_set_mtime(e, time_of(p, st), 0);
}

static bool fits(int64_t number, int octal_digits)
{
	return number >= 0 && number < (int64_t)1 << 3 * octal_digits;
}

static void octal(char *into, int digits, uint64_t number)
{
	while (digits > 0) {
		into[--digits] = (char)('0' + (number & 7));
		number >>= 3;
	}
}

/*
 * Most files fit a plain ustar header. libarchive takes longer to write one than a small file takes to be read; this
 * gives the same bytes. False: the file needs an extended header.
 */
static bool write_plain(struct pack *p, int data, const char *path, const struct stat *st)
{
	uint32_t uid = ids_inside(p->o->uids, st->st_uid), gid = ids_inside(p->o->gids, st->st_gid);
	int64_t time = time_of(p, st);
	size_t length = strlen(path);
	bool is_ascii = true;
	for (size_t i = 0; i < length; i++)
		is_ascii &= path[i] >= ' ' && path[i] < 127;
	if (!is_ascii || length > 100 || !fits(uid, 6) || !fits(gid, 6) || !fits(st->st_size, 11) || time < 0 || time >= INT32_MAX ||
	    (uint64_t)st->st_blocks * 512 < (uint64_t)st->st_size || flistxattr(data, NULL, 0) > 0)
		return false;
	/* POSIX.1-1988: name, mode, owner, group, size, time, sum, type, link, magic, version, names of the owners, device, prefix. */
	char h[BLOCK] = "";
	memcpy(h, path, length);
	static const char numbers[] = "000000 \0" "000000 \0" "000000 \0" "00000000000 " "00000000000 " "        " "0";
	memcpy(h + 100, numbers, sizeof numbers - 1);
	memcpy(h + 257, "ustar\0" "00", 8);
	memcpy(h + 329, "000000 \0" "000000 \0", 16);
	octal(h + 100, 6, st->st_mode & 07777);
	octal(h + 108, 6, uid);
	octal(h + 116, 6, gid);
	octal(h + 124, 11, (uint64_t)st->st_size);
	octal(h + 136, 11, (uint64_t)time);
	unsigned int sum = 0;
	for (size_t i = 0; i < BLOCK; i++)
		sum += (unsigned char)h[i];
	octal(h + 148, 6, sum);
	h[154] = 0;
	put(p, h, BLOCK);
	p->entries++;
	return true;
}

static void write_whiteout(struct pack *p, const char *dir, const char *hidden, const struct stat *st)
{
	char *path = xasprintf("%s%s.wh.%s", dir, *dir ? "/" : "", hidden);
	struct archive_entry *e = archive_entry_new();
	archive_entry_copy_pathname(e, path);
	archive_entry_set_filetype(e, AE_IFREG);
	archive_entry_set_perm(e, 0);
	archive_entry_set_size(e, 0);
	set_time(p, e, st);
	write_header(p, e, path);
	archive_entry_free(e);
	free(path);
}

static int by_name(const void *a, const void *b)
{
	return strcmp(*(char *const *)a, *(char *const *)b);
}

static void pack_entry(struct pack *p, int parent, const char *name, const char *path, bool is_root);

static void pack_children(struct pack *p, int dir_path, const char *path)
{
	int fd = openat(dir_path, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *d = fd < 0 ? NULL : fdopendir(fd);
	if (!d)
		report_fail(errno, path, "cannot read a directory");
	char **names = NULL;
	size_t count = 0, capacity = 0;
	for (struct dirent *e; (e = next_entry(d)) != NULL;) {
		if (count == capacity)
			names = xrealloc(names, (capacity = capacity * 2 + 32) * sizeof(char *));
		names[count++] = xstrdup(e->d_name);
	}
	if (errno)
		report_fail(errno, path, "cannot read a directory");
	if (count > 0)
		qsort(names, count, sizeof(char *), by_name);
	for (size_t i = 0; i < count; i++) {
		char *child = xasprintf("%s%s%s", path, *path && path[strlen(path) - 1] != '/' ? "/" : "", names[i]);
		pack_entry(p, fd, names[i], child, false);
		free(child);
		free(names[i]);
	}
	free(names);
	closedir(d);
}

static void fill_entry(const struct pack *p, struct archive_entry *e, const char *path, const struct stat *st)
{
	char *with_slash = S_ISDIR(st->st_mode) && strcmp(path, "/") != 0 ? xasprintf("%s/", path) : NULL;
	archive_entry_copy_pathname(e, with_slash ? with_slash : path);
	free(with_slash);
	archive_entry_set_filetype(e, st->st_mode & S_IFMT);
	archive_entry_set_perm(e, st->st_mode & 07777);
	archive_entry_set_uid(e, ids_inside(p->o->uids, st->st_uid));
	archive_entry_set_gid(e, ids_inside(p->o->gids, st->st_gid));
	set_time(p, e, st);
	archive_entry_set_size(e, S_ISREG(st->st_mode) ? st->st_size : 0);
	if (S_ISCHR(st->st_mode) || S_ISBLK(st->st_mode))
		archive_entry_set_rdev(e, st->st_rdev);
}

static void set_link_target(struct archive_entry *e, int fd_path, const char *path)
{
	char target[4097];
	ssize_t n = readlinkat(fd_path, "", target, sizeof target - 1);
	if (n < 0)
		report_fail(errno, path, "cannot read a symbolic link");
	target[n] = 0;
	archive_entry_copy_symlink(e, target);
}

/* Opens an entry. A regular file in an unchanging tree is opened for reading at once: one lookup instead of three. */
static int open_entry(const struct pack *p, int parent, const char *name, struct stat *st, int *data)
{
	if (p->o->is_immutable && fstatat(parent, name, st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISREG(st->st_mode) &&
	    (*data = openat(parent, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC)) >= 0)
		return *data;
	int fd = openat(parent, name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
	return fd < 0 || fstat(fd, st) != 0 ? -1 : fd;
}

/* Reopens the inode that was stat'ed: its name may be a fifo or a device by now. */
static int open_data(int fd_path, const char *path)
{
	char proc[64];
	snprintf(proc, sizeof proc, "/proc/self/fd/%d", fd_path);
	int data = open(proc, O_RDONLY | O_CLOEXEC);
	if (data < 0)
		report_fail(errno, path, "cannot open a file");
	return data;
}

static bool is_emptied(const struct pack *p, const char *name)
{
	for (int i = 0; p->depth == 1 && i < p->o->n_emptied; i++)
		if (strcmp(p->o->emptied[i], name) == 0)
			return true;
	return false;
}

/* `first`: for a hard-linked file, the name that was written earlier. */
static void write_entry(struct pack *p, int fd, int data, const char *first, const char *path, const struct stat *st)
{
	struct archive_entry *e = archive_entry_new();
	fill_entry(p, e, path, st);
	if (first) {
		archive_entry_set_size(e, 0);
		archive_entry_copy_hardlink(e, first);
	} else if (S_ISLNK(st->st_mode))
		set_link_target(e, fd, path);
	else
		read_xattrs(e, fd, data, path);
	if (data >= 0)
		p->has_holes |= describe_holes(e, data, st);
	write_header(p, e, path);
	if (data >= 0)
		write_data(p, data, st, path, false);
	/* The next entry may bypass libarchive. */
	archive_write_finish_entry(p->tar);
	archive_entry_free(e);
}

static void pack_entry(struct pack *p, int parent, const char *name, const char *path, bool is_root)
{
	struct stat st;
	int data = -1, fd = open_entry(p, parent, name, &st, &data);
	if (fd < 0) {
		/* Removed since the directory was read: a running container changes its tree. */
		if (errno == ENOENT && !is_root)
			return;
		report_fail(errno, path, "cannot open");
	}
	if (p->o->overlay && is_whiteout(&st)) {
		char *dir;
		const char *hidden;
		path_split(path, &dir, &hidden);
		write_whiteout(p, dir, hidden, &st);
		free(dir);
		close(fd);
		return;
	}
	/* Tar has no sockets; docker leaves them out too. The root has an entry only when it was given a name. */
	bool listed = !S_ISSOCK(st.st_mode) && *path;
	if (listed) {
		const char *first = !S_ISDIR(st.st_mode) && st.st_nlink > 1 ? first_name(p, &st, path) : NULL;
		if (first)
			data = -1;
		else if (S_ISREG(st.st_mode) && data < 0)
			data = open_data(fd, path);
		if (data >= 0 && write_plain(p, data, path, &st))
			write_data(p, data, &st, path, true);
		else
			write_entry(p, fd, data, first, path, &st);
		if (data >= 0 && data != fd)
			close(data);
	}
	if (S_ISDIR(st.st_mode)) {
		if (p->o->overlay && is_opaque(fd))
			write_whiteout(p, path, ".wh..opq", &st);
		if (!is_emptied(p, name)) {
			p->depth++;
			pack_children(p, fd, path);
			p->depth--;
		}
	}
	close(fd);
}

int command_pack(const struct pack_options *o)
{
	struct pack p = { .o = o };
	int root = open(o->root, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (root < 0)
		report_fail(errno, o->root, "cannot open the root directory");
	char *clean = path_clean(o->path), *dir;
	const char *name;
	if (!clean)
		report_fail(EINVAL, o->path, "the path leads out of the tree");
	path_split(clean, &dir, &name);
	int parent = open_in_root(root, dir, O_PATH | O_DIRECTORY);
	if (parent < 0)
		report_fail(errno, o->path, "cannot open the path");
	int out = 1;
	if (o->blob && (out = open(o->blob, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600)) < 0)
		report_fail(errno, o->blob, "cannot create the blob");
	sink_start(&p.sink, out, o->packing);
	p.buffer = xmalloc(COPY_BUFFER);
	p.gathered = xmalloc(GATHER_BYTES);
	p.tar = archive_write_new();
	archive_write_set_format_pax_restricted(p.tar);
	if (archive_write_set_options(p.tar, "xattrheader=SCHILY") < ARCHIVE_WARN ||
	    archive_write_set_bytes_per_block(p.tar, 0) != ARCHIVE_OK || /* no buffering */
	    archive_write_open(p.tar, &p, NULL, pack_write, NULL) != ARCHIVE_OK)
		report_fail(EINVAL, NULL, "cannot start a tar: %s", archive_error_string(p.tar));
	pack_entry(&p, parent, name, o->name ? o->name : clean, true);
	if (archive_write_close(p.tar) != ARCHIVE_OK)
		report_fail(EIO, NULL, "cannot finish a tar: %s", archive_error_string(p.tar));
	sink_add(&p.sink, p.gathered, p.n_gathered);
	char plain[DIGEST_TEXT], packed[DIGEST_TEXT];
	uint64_t tar_bytes = p.sink.plain.bytes;
	sink_end(&p.sink, plain, packed);
	uint64_t packed_bytes = p.sink.packed.bytes;
	if (o->blob && close(out) != 0)
		report_fail(errno, o->blob, "cannot close the blob");
	fprintf(stderr,
	        "{\"diffId\":\"%s\",\"tarBytes\":%llu,\"sizeBytes\":%llu,\"compressedDigest\":\"%s\",\"compressedBytes\":%llu,\"entries\":%llu,\"hasHoles\":%s}\n",
	        plain, (unsigned long long)tar_bytes, (unsigned long long)p.size_bytes, packed, (unsigned long long)packed_bytes,
	        (unsigned long long)p.entries, p.has_holes ? "true" : "false");
	return 0;
}
