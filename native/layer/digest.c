/*
 * digest: the content hash of what a COPY selects. Digests of files are cached in a file with one record for each,
 * which is rewritten when there are new ones.
 */
#include "layer.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <unistd.h>

#define READ_BUFFER (1024 * 1024)
#define PART_BYTES ((off_t)32 * 1024 * 1024)
#define THREADS_MAX 8

/* A file is identified by inode and birth time: hard links to it change its ctime. */
struct content {
	uint64_t inode, size, modified, born;
	unsigned char digest[SHA256_DIGEST_LENGTH];
};

struct contents {
	const struct content *old;
	size_t n_old, *buckets, n_buckets; /* index + 1 */
	struct content *all;
	size_t n, capacity;
	bool has_new;
};

struct digest_state {
	SHA256_CTX sum;
	struct contents known;
	uint64_t entries, bytes;
};

static size_t bucket_of(const struct contents *c, uint64_t inode)
{
	return (size_t)(inode * 11400714819323198485ULL) & (c->n_buckets - 1);
}

static void open_known(struct contents *c, const char *path)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	struct stat st;
	if (fd < 0 || fstat(fd, &st) != 0 || st.st_size < (off_t)sizeof *c->old) {
		if (fd >= 0)
			close(fd);
		return;
	}
	void *all = mmap(NULL, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
	close(fd);
	if (all == MAP_FAILED)
		return;
	c->old = all;
	c->n_old = (size_t)st.st_size / sizeof *c->old;
	for (c->n_buckets = 64; c->n_buckets < 2 * c->n_old; c->n_buckets *= 2)
		;
	c->buckets = calloc(c->n_buckets, sizeof *c->buckets);
	for (size_t i = 0; c->buckets && i < c->n_old; i++) {
		size_t b = bucket_of(c, c->old[i].inode);
		while (c->buckets[b])
			b = (b + 1) & (c->n_buckets - 1);
		c->buckets[b] = i + 1;
	}
}

static const struct content *find_known(const struct contents *c, const struct content *wanted)
{
	if (!c->buckets || !wanted->born)
		return NULL;
	for (size_t b = bucket_of(c, wanted->inode); c->buckets[b]; b = (b + 1) & (c->n_buckets - 1))
		if (memcmp(&c->old[c->buckets[b] - 1], wanted, offsetof(struct content, digest)) == 0)
			return &c->old[c->buckets[b] - 1];
	return NULL;
}

/* Replaced atomically for concurrent readers. If writing fails, the digests are computed again. */
static void write_known(const struct contents *c, const char *path)
{
	if (!c->has_new)
		return;
	char *next = xasprintf("%s.%d", path, getpid());
	int fd = open(next, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
	size_t size = c->n * sizeof *c->all;
	bool ok = fd >= 0 && write(fd, c->all, size) == (ssize_t)size;
	if (fd >= 0)
		close(fd);
	if (!ok || rename(next, path) != 0)
		unlink(next);
	free(next);
}

/* A part of a file; large ones are digested by several threads, and have the digest of their parts' digests. */
struct part {
	int fd;
	off_t size;
	size_t next, count; /* parts; `next` is shared by the threads */
	unsigned char (*digests)[SHA256_DIGEST_LENGTH];
	int error;
};

static void *digest_parts(void *data)
{
	struct part *p = data;
	char *buffer = malloc(READ_BUFFER);
	for (size_t i; (i = __atomic_fetch_add(&p->next, 1, __ATOMIC_RELAXED)) < p->count;) {
		SHA256_CTX sum;
		SHA256_Init(&sum);
		off_t at = (off_t)i * PART_BYTES, end = at + PART_BYTES < p->size ? at + PART_BYTES : p->size;
		while (at < end) {
			ssize_t n = buffer ? pread(p->fd, buffer, end - at < READ_BUFFER ? (size_t)(end - at) : READ_BUFFER, at) : -1;
			if (n <= 0 && errno != EINTR) {
				p->error = n < 0 ? errno : EIO;
				break;
			}
			if (n > 0)
				SHA256_Update(&sum, buffer, (size_t)n);
			at += n > 0 ? n : 0;
		}
		SHA256_Final(p->digests[i], &sum);
	}
	free(buffer);
	return NULL;
}

static void digest_content(const struct source_entry *t, struct content *c)
{
	struct part p = { .size = t->st.st_size };
	p.fd = openat(t->parent, t->name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	if (p.fd < 0)
		report_fail(errno, t->path, "cannot open a file");
	p.count = (size_t)((p.size + PART_BYTES - 1) / PART_BYTES);
	p.digests = xmalloc((p.count + 1) * sizeof *p.digests);
	pthread_t threads[THREADS_MAX];
	size_t n = 0;
	long cpus = sysconf(_SC_NPROCESSORS_ONLN);
	for (; n + 1 < p.count && (long)n + 1 < cpus && n < THREADS_MAX; n++)
		if (pthread_create(&threads[n], NULL, digest_parts, &p) != 0)
			break;
	digest_parts(&p);
	while (n > 0)
		pthread_join(threads[--n], NULL);
	close(p.fd);
	if (p.error)
		report_fail(p.error, t->path, "cannot read a file");
	if (p.count == 1)
		memcpy(c->digest, p.digests[0], sizeof c->digest);
	else {
		SHA256_CTX sum;
		SHA256_Init(&sum);
		SHA256_Update(&sum, p.digests, p.count * sizeof *p.digests);
		SHA256_Final(c->digest, &sum);
	}
	free(p.digests);
}

static void add_content(struct digest_state *d, const struct source_entry *t)
{
	const struct stat *st = &t->st;
	struct content c = { .inode = st->st_ino, .size = (uint64_t)st->st_size, .born = t->born };
	c.modified = (uint64_t)st->st_mtim.tv_sec * 1000000000 + (uint64_t)st->st_mtim.tv_nsec;
	const struct content *known = find_known(&d->known, &c);
	if (known)
		memcpy(c.digest, known->digest, sizeof c.digest);
	else {
		digest_content(t, &c);
		d->known.has_new = true;
	}
	SHA256_Update(&d->sum, c.digest, sizeof c.digest);
	struct contents *k = &d->known;
	if (k->n == k->capacity)
		k->all = xrealloc(k->all, (k->capacity = k->capacity * 2 + 64) * sizeof *k->all);
	k->all[k->n++] = c;
	d->bytes += c.size;
}

static void add_attributes(struct digest_state *d, const struct source_entry *t)
{
	char names[65536], value[65536];
	enter_parent(t);
	ssize_t size = llistxattr(t->name, names, sizeof names);
	for (char *n = names; n < names + size; n += strlen(n) + 1) {
		ssize_t length = is_overlay_xattr(n) ? -1 : lgetxattr(t->name, n, value, sizeof value);
		if (length < 0)
			continue;
		SHA256_Update(&d->sum, n, strlen(n) + 1);
		SHA256_Update(&d->sum, value, (size_t)length);
	}
}

static void add_entry(void *data, struct source_entry *t)
{
	struct digest_state *d = data;
	const struct stat *st = &t->st;
	char *head = xasprintf("%s%s%s%c%o %u %u %llu ", t->dir ? "" : t->named, t->dir ? "/" : "", t->below, 0, st->st_mode, st->st_uid, st->st_gid,
	                       (unsigned long long)(S_ISCHR(st->st_mode) || S_ISBLK(st->st_mode) ? st->st_rdev : 0));
	/* The name ends with the first zero, the rest with the second. */
	size_t name = strlen(head);
	SHA256_Update(&d->sum, head, name + 1 + strlen(head + name + 1) + 1);
	free(head);
	d->entries++;
	if (S_ISREG(st->st_mode))
		add_content(d, t);
	else if (S_ISLNK(st->st_mode)) {
		char target[4097];
		ssize_t n = readlinkat(t->parent, t->name, target, sizeof target);
		if (n < 0)
			report_fail(errno, t->path, "cannot read a symbolic link");
		SHA256_Update(&d->sum, target, (size_t)n);
	}
	add_attributes(d, t);
}

int command_digest(struct copy_options *o, const char *known)
{
	struct digest_state *d = xmalloc(sizeof *d);
	memset(d, 0, sizeof *d);
	SHA256_Init(&d->sum);
	if (known)
		open_known(&d->known, known);
	open_sources(&o->sources, o->from);
	const struct visitor v = { .enter = add_entry, .data = d };
	for (int i = 0; i < o->n_names; i++)
		walk_sources(&o->sources, o->names[i], &v);
	if (known)
		write_known(&d->known, known);
	unsigned char raw[SHA256_DIGEST_LENGTH];
	char text[2 * sizeof raw + 1];
	SHA256_Final(raw, &d->sum);
	for (size_t i = 0; i < sizeof raw; i++)
		sprintf(text + 2 * i, "%02x", raw[i]);
	fprintf(stderr, "{\"digest\":\"sha256:%s\",\"entries\":%llu,\"sizeBytes\":%llu}\n", text, (unsigned long long)d->entries,
	        (unsigned long long)d->bytes);
	return 0;
}
