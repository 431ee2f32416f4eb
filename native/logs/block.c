// The blocks of a segment: compression and checksums.
#include <zstd.h>

#include "logs.h"

static const uint32_t BLOCK_MAGIC = 0x184d2a51;
enum { SKIPPABLE_START = offsetof(struct block_header, crc), CRC_START = offsetof(struct block_header, text_bytes) };

static uint32_t checksum(const char *block, size_t bytes) {
  return (uint32_t)crc32_z(0, (const Bytef *)block + CRC_START, bytes - CRC_START);
}

static size_t add_frame(struct buf *out, const struct buf *content) {
  static ZSTD_CCtx *context;
  if (!context) context = ZSTD_createCCtx();
  if (!context) abort();
  size_t capacity = ZSTD_compressBound(content->len);
  size_t bytes = ZSTD_compressCCtx(context, buf_reserve(out, capacity), capacity, content->p, content->len, ZSTD_CLEVEL_DEFAULT);
  if (ZSTD_isError(bytes)) abort();  // only without memory
  out->len += bytes;
  return bytes;
}

void block_encode(const struct block *block, struct buf *out) {
  struct block_header header = block->header;
  size_t start = out->len;
  buf_add(out, &header, sizeof header);
  header.magic = BLOCK_MAGIC;
  header.skippable_bytes = (uint32_t)(sizeof header - SKIPPABLE_START + add_frame(out, &block->entries));
  header.text_bytes = (uint32_t)add_frame(out, &block->text);
  memcpy(out->p + start, &header, sizeof header);
  header.crc = checksum(out->p + start, out->len - start);
  memcpy(out->p + start, &header, sizeof header);
}

static size_t text_start(const struct block_header *header) { return SKIPPABLE_START + (size_t)header->skippable_bytes; }

bool block_read(int fd, int64_t offset, struct buf *encoded, struct block_header *header) {
  if (RETRY(pread(fd, header, sizeof *header, offset)) != sizeof *header || header->magic != BLOCK_MAGIC) return false;
  size_t bytes = text_start(header) + header->text_bytes;
  if (text_start(header) < sizeof *header || bytes > BLOCK_BYTES_MAX) return false;
  encoded->len = 0;
  if (RETRY(pread(fd, buf_reserve(encoded, bytes), bytes, offset)) != (long)bytes) return false;
  encoded->len = bytes;
  return checksum(encoded->p, bytes) == header->crc;
}

static bool decode_frame(const char *frame, size_t bytes, struct buf *out) {
  static ZSTD_DCtx *context;
  if (!context) context = ZSTD_createDCtx();
  if (!context) abort();
  unsigned long long size = ZSTD_getFrameContentSize(frame, bytes);
  out->len = 0;
  if (size > BLOCK_BYTES_MAX || ZSTD_decompressDCtx(context, buf_reserve(out, size), size, frame, bytes) != size) return false;
  out->len = size;
  return true;
}

bool block_decode_text(const struct buf *encoded, struct block *block) {
  return decode_frame(encoded->p + text_start(&block->header), block->header.text_bytes, &block->text);
}

bool block_decode_entries(const struct buf *encoded, struct block *block) {
  return decode_frame(encoded->p + sizeof block->header, text_start(&block->header) - sizeof block->header, &block->entries);
}

int64_t block_find(int fd, int64_t from, int64_t end) {
  char window[4096];
  for (; from < end; from += (int64_t)(sizeof window - sizeof BLOCK_MAGIC)) {
    long bytes = RETRY(pread(fd, window, sizeof window, from));
    const char *found = bytes > 0 ? memmem(window, (size_t)bytes, &BLOCK_MAGIC, sizeof BLOCK_MAGIC) : NULL;
    if (found) return from + (found - window);
  }
  return end;
}
