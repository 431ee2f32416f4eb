/* A large file is read by a separate thread: copying it out of the kernel takes half as long as hashing it. */
#include "layer.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define CHUNK_BYTES ((size_t)1024 * 1024)
#define CHUNKS 4

struct readahead {
	int fd;
	off_t left; /* bytes not read yet */
	char *chunks[CHUNKS];
	ssize_t sizes[CHUNKS]; /* or a negative errno */
	unsigned n_read, n_taken;
	pthread_mutex_t lock;
	pthread_cond_t changed;
	pthread_t thread;
};

/* A file that shrinks meanwhile is padded with zeros. */
static ssize_t read_chunk(struct readahead *a, char *into)
{
	size_t want = a->left < (off_t)CHUNK_BYTES ? (size_t)a->left : CHUNK_BYTES;
	ssize_t n;
	while ((n = read(a->fd, into, want)) < 0 && errno == EINTR)
		;
	if (n < 0)
		return -errno;
	if (n == 0)
		memset(into, 0, want);
	return n == 0 ? (ssize_t)want : n;
}

static void *read_ahead(void *data)
{
	struct readahead *a = data;
	ssize_t n = 0;
	for (; a->left > 0 && n >= 0; a->left -= n) {
		pthread_mutex_lock(&a->lock);
		/* The consumer still uses the last chunk that it took. */
		while (a->n_read - a->n_taken == CHUNKS - 1)
			pthread_cond_wait(&a->changed, &a->lock);
		pthread_mutex_unlock(&a->lock);
		unsigned i = a->n_read % CHUNKS;
		a->sizes[i] = n = read_chunk(a, a->chunks[i]);
		pthread_mutex_lock(&a->lock);
		a->n_read++;
		pthread_cond_signal(&a->changed);
		pthread_mutex_unlock(&a->lock);
	}
	return NULL;
}

struct readahead *readahead_start(int fd, off_t size)
{
	struct readahead *a = xmalloc(sizeof *a);
	*a = (struct readahead){ .fd = fd, .left = size, .lock = PTHREAD_MUTEX_INITIALIZER, .changed = PTHREAD_COND_INITIALIZER };
	for (int i = 0; i < CHUNKS; i++)
		a->chunks[i] = xmalloc(CHUNK_BYTES);
	if (pthread_create(&a->thread, NULL, read_ahead, a) != 0)
		report_fail(EAGAIN, NULL, "cannot start a thread");
	return a;
}

ssize_t readahead_next(struct readahead *a, const char **data)
{
	pthread_mutex_lock(&a->lock);
	while (a->n_read == a->n_taken)
		pthread_cond_wait(&a->changed, &a->lock);
	unsigned i = a->n_taken++ % CHUNKS;
	pthread_cond_signal(&a->changed);
	pthread_mutex_unlock(&a->lock);
	*data = a->chunks[i];
	return a->sizes[i];
}

void readahead_end(struct readahead *a)
{
	pthread_join(a->thread, NULL);
	for (int i = 0; i < CHUNKS; i++)
		free(a->chunks[i]);
	free(a);
}
