/*
 * What the target already has when a transfer resumes. `receive` prints it, and `send` takes it for the result of an earlier
 * pass. Each line is "#", a letter, and bytes in upper-case hexadecimal, so that no character is a request of the target:
 *
 *   D name   enters a directory       R name     a regular file with one link
 *   U        leaves it                B hashes   that file's next blocks
 *   E        the end                  O name     anything else, which is sent again
 */
#include "volume.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

#define HASHES_PER_LINE 128
/* Enough for a volume of 8 TB, or of ten million files. */
#define INVENTORY_MEMORY_MAX (2ull << 30)

static void print_line(char kind, const void *data, size_t size)
{
	static const char digits[] = "0123456789ABCDEF";
	putchar_unlocked('#');
	putchar_unlocked(kind);
	for (const unsigned char *p = data; size > 0; p++, size--) {
		putchar_unlocked(digits[*p >> 4]);
		putchar_unlocked(digits[*p & 15]);
	}
	putchar_unlocked('\n');
}

static void print_directory(const struct inode_state *directory)
{
	for (size_t i = 0; i < directory->n_children; i++) {
		const struct child *c = &directory->children[i];
		const struct inode_state *inode = c->inode;
		/* Changing a file with several links in place would be wrong if the source has separated them since. */
		char kind = inode->type == S_IFDIR ? 'D' : inode->type == S_IFREG && inode->references == 1 ? 'R' : 'O';
		print_line(kind, c->name, strlen(c->name));
		if (kind == 'D') {
			print_directory(inode);
			print_line('U', NULL, 0);
		}
		for (uint64_t at = 0; kind == 'R' && at < inode->n_blocks; at += HASHES_PER_LINE) {
			uint64_t n = inode->n_blocks - at < HASHES_PER_LINE ? inode->n_blocks - at : HASHES_PER_LINE;
			print_line('B', inode->blocks + at, n * sizeof *inode->blocks);
		}
	}
}

void print_inventory(const struct inode_state *root)
{
	print_directory(root);
	print_line('E', NULL, 0);
	if (fflush(stdout) != 0)
		report_fail(errno, NULL, "cannot list the partial copy");
}

struct line {
	int kind;
	size_t size;
	char data[HASHES_PER_LINE * sizeof(struct block_hash) + 1];
	uint64_t memory;
};

static int next_character(void)
{
	int c = getchar();
	if (c == EOF)
		report_fail(EPIPE, NULL, "the list of the partial copy ended early");
	return c;
}

static void require(bool is_valid)
{
	if (!is_valid)
		report_fail(EPROTO, NULL, "invalid list of the partial copy");
}

static int hex_value(int c)
{
	require((c >= '0' && c <= '9') || (c >= 'A' && c <= 'F'));
	return c <= '9' ? c - '0' : c - 'A' + 10;
}

static void read_line(struct line *l)
{
	require(next_character() == '#');
	l->kind = next_character();
	l->size = 0;
	for (int c; (c = next_character()) != '\n';) {
		require(l->size < sizeof l->data - 1);
		l->data[l->size++] = (char)(hex_value(c) << 4 | hex_value(next_character()));
	}
	l->data[l->size] = 0;
	l->memory += l->size + (l->kind == 'B' ? 0 : sizeof(struct inode_state) + sizeof(struct child));
	if (l->memory > INVENTORY_MEMORY_MAX)
		report_fail(EFBIG, NULL, "the partial copy is too large to resume");
}

/* Leaves the line after the file's last hashes in `l`. */
static void read_blocks(struct line *l, struct inode_state *file)
{
	uint64_t capacity = 0;
	for (read_line(l); l->kind == 'B'; read_line(l)) {
		uint64_t n = l->size / sizeof *file->blocks;
		require(file->type == S_IFREG && n > 0 && l->size % sizeof *file->blocks == 0);
		if (!file->blocks || file->n_blocks + n > capacity)
			file->blocks = xrealloc(file->blocks, (capacity = file->n_blocks * 2 + n) * sizeof *file->blocks);
		memcpy(file->blocks + file->n_blocks, l->data, l->size);
		file->n_blocks += n;
	}
}

/* Returns at the line that ends the directory. */
static void read_directory(struct line *l, struct inode_state *directory, int depth)
{
	require(depth <= VOLUME_DEPTH_MAX);
	size_t capacity = 0;
	for (read_line(l); l->kind != (depth > 0 ? 'U' : 'E');) {
		require(l->kind == 'D' || l->kind == 'R' || l->kind == 'O');
		require(l->size > 0 && l->size <= NAME_MAX && strlen(l->data) == l->size);
		require(directory->n_children == 0 || strcmp(directory->children[directory->n_children - 1].name, l->data) < 0);
		if (directory->n_children == capacity)
			directory->children = xrealloc(directory->children, (capacity = capacity * 2 + 8) * sizeof *directory->children);
		struct inode_state *inode = xmalloc(sizeof *inode);
		mode_t type = l->kind == 'D' ? S_IFDIR : l->kind == 'R' ? S_IFREG : 0;
		*inode = (struct inode_state){ .references = 1, .type = type, .is_resumed = type == S_IFREG };
		directory->children[directory->n_children++] = (struct child){ xstrdup(l->data), inode };
		if (type == S_IFDIR) {
			read_directory(l, inode, depth + 1);
			read_line(l);
		} else
			read_blocks(l, inode);
	}
}

void read_inventory(struct inode_state *root)
{
	static struct line line;
	read_directory(&line, root, 0);
}
