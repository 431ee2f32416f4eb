/* The hashes of a file's blocks. */
#include "volume.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

/* A thread takes this many blocks at a time, so that the kernel still reads ahead. */
#define RUN_BLOCKS 32
/* The target's own tasks need CPUs too. */
#define THREADS_MAX 4

bool is_zero(const char *data, size_t size)
{
	return size == 0 || (data[0] == 0 && memcmp(data, data + 1, size - 1) == 0);
}

bool is_marked(const struct block_hash *hash)
{
	return hash->half[0] == UINT64_MAX && hash->half[1] == UINT64_MAX;
}

/* What is missing from a file that was truncated meanwhile reads as zeros. Its ctime has changed then. */
int hash_block(int fd, const struct extent *e, char *buffer, struct block_hash *hash)
{
	size_t done = 0;
	while (done < e->length) {
		ssize_t n = pread(fd, buffer + done, e->length - done, (off_t)(e->offset + done));
		if (n < 0 && errno == EINTR)
			continue;
		if (n < 0)
			return -1;
		if (n == 0)
			break;
		done += (size_t)n;
	}
	memset(buffer + done, 0, e->length - done);
	*hash = (struct block_hash){ 0 };
	if (!is_zero(buffer, e->length)) {
		unsigned char digest[SHA256_DIGEST_LENGTH];
		SHA256_CTX ctx;
		SHA256_Init(&ctx);
		SHA256_Update(&ctx, buffer, e->length);
		SHA256_Final(digest, &ctx);
		memcpy(hash, digest, sizeof *hash);
	}
	return 0;
}

/* The work that the threads share. */
struct hash_job {
	int fd;
	struct block_hash *blocks;
	uint64_t next, count;
};

static void *hash_runs(void *data)
{
	struct hash_job *job = data;
	char buffer[VOLUME_BLOCK];
	for (uint64_t first; (first = __atomic_fetch_add(&job->next, RUN_BLOCKS, __ATOMIC_RELAXED)) < job->count;)
		for (uint64_t i = first; i < first + RUN_BLOCKS && i < job->count; i++) {
			const struct extent e = { i * VOLUME_BLOCK, VOLUME_BLOCK };
			if (is_marked(&job->blocks[i]) && hash_block(job->fd, &e, buffer, &job->blocks[i]) != 0)
				return NULL;
		}
	return NULL;
}

void hash_in_parallel(int fd, uint64_t size, struct inode_state *inode)
{
	uint64_t count = size / VOLUME_BLOCK + (size % VOLUME_BLOCK > 0);
	if (count <= RUN_BLOCKS || count < inode->n_blocks)
		return;
	/* The former last block may have grown. */
	uint64_t known = inode->n_blocks > 0 ? inode->n_blocks - 1 : 0;
	inode->blocks = xrealloc(inode->blocks, count * sizeof *inode->blocks);
	inode->n_blocks = count;
	memset(inode->blocks + known, 0xff, (count - known) * sizeof *inode->blocks);

	struct hash_job job = { .fd = fd, .blocks = inode->blocks, .count = count - 1 };
	pthread_t threads[THREADS_MAX - 1];
	long cpus = sysconf(_SC_NPROCESSORS_ONLN), started = 0;
	while (started + 1 < cpus && started + 1 < THREADS_MAX && pthread_create(&threads[started], NULL, hash_runs, &job) == 0)
		started++;
	hash_runs(&job);
	while (started > 0)
		pthread_join(threads[--started], NULL);
}
