// shoal-logs: compresses containers' logs into segments, and searches both (docs/internals/log-retention.md).
#pragma once
#include <inttypes.h>
#include <stdio.h>
#include <zlib.h>

#include "../runtime/base.h"

enum {
  // A block ends with the line that reaches one of these limits.
  BLOCK_TEXT_BYTES = 256 << 10,
  BLOCK_LINES = 8192,
  // The longest line of a json-file log. The shim's have at most 16 KiB of text, before escaping.
  JSON_LINE_MAX = 1 << 20,
  // The limit for a block, compressed or not.
  BLOCK_BYTES_MAX = 2 << 20,
};

enum line_flag { LINE_STDERR = 1, LINE_PARTIAL = 2, LINE_DAMAGED = 4 };

// What a block stores about a line beside its text. Time and offset are relative to the previous line.
struct line_entry {
  int64_t time_delta_ns;
  uint32_t offset_delta;
  uint32_t flags;
};

// The start of a block on disk, little-endian. The compressed entries and the compressed text follow.
// Header and entries are a skippable zstd frame, so zstdcat prints a segment's text.
struct block_header {
  uint32_t magic;
  uint32_t skippable_bytes;  // from `crc` to the end of the entries
  uint32_t crc;              // from `text_bytes` to the end of the block
  uint32_t text_bytes;
  int64_t first_ns;
  int64_t last_ns;
  // Where the lines were in the container's log.
  uint64_t file_id;
  int64_t start_offset;
  int64_t end_offset;
};

// Lines of one container. Each ends with a line feed in `text`, even a partial one.
struct block {
  struct block_header header;
  struct buf text;
  struct buf entries;
};

// A json-file log that is being read, plain or compressed.
struct json_log {
  gzFile file;
  struct buf buffer;
  size_t consumed;   // of `buffer`
  int64_t offset;    // of the next line
  int64_t end;       // no line that starts here or later is read
  int64_t since_ns;  // earlier lines are skipped
  int64_t last_ns;   // of the last line that was read
};

enum read_result { READ_FAILED, READ_MORE, READ_END, READ_CLOCK_SET_BACK };

// Opens the file at `log->offset`. -1 with errno.
int json_log_open(struct json_log *log, const char *path);
// Replaces the block's content with the next lines. Stops before a line that is older than `log->last_ns`.
enum read_result json_log_read(struct json_log *log, struct block *block);
void json_log_close(struct json_log *log);

// Appends the block's form on disk to `out`.
void block_encode(const struct block *block, struct buf *out);
// Reads and verifies the block at an offset. False if there is no intact one.
bool block_read(int fd, int64_t offset, struct buf *encoded, struct block_header *header);
// These decompress the two parts of the block that `block_read` has read.
bool block_decode_text(const struct buf *encoded, struct block *block);
bool block_decode_entries(const struct buf *encoded, struct block *block);
// Returns the next offset from `from` on that has a block's magic number, or `end`.
int64_t block_find(int fd, int64_t from, int64_t end);

int append_main(void);
int search_main(int64_t until_ns, size_t tail);
