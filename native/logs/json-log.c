// Reads the json-file logs that shim/log.c writes: {"log":"TEXT","stream":"stdout",…"time":"TIME"}.
#include <ctype.h>
#include <time.h>

#include "logs.h"

enum { READ_BYTES = 64 << 10, SECOND_LENGTH = 19 };

int json_log_open(struct json_log *log, const char *path) {
  log->file = gzopen(path, "re");
  if (!log->file) return -1;
  (void)gzdirect(log->file);  // zlib seeks in a plain file only after it has detected the format
  (void)buf_reserve(&log->buffer, READ_BYTES);
  return gzseek(log->file, log->offset, SEEK_SET) < 0 ? -1 : 0;
}

void json_log_close(struct json_log *log) {
  if (log->file) (void)gzclose(log->file);
  log->file = NULL;
  buf_free(&log->buffer);
}

static void consume(struct json_log *log, size_t bytes) {
  log->consumed += bytes;
  log->offset += (int64_t)bytes;
}

// Buffers the next line, and returns its length with the line feed. 0 if there is no complete one, -1 with errno.
static long peek_line(struct json_log *log) {
  struct buf *buffer = &log->buffer;
  while (log->offset < log->end) {
    const char *start = buffer->p + log->consumed;
    size_t rest = buffer->len - log->consumed;
    const char *end = memchr(start, '\n', rest);
    if (end) return end + 1 - start;
    if (rest > JSON_LINE_MAX) return (long)rest;  // damage, which `parse_line` rejects
    memmove(buffer->p, start, rest);
    buffer->len = rest;
    log->consumed = 0;
    int bytes = gzread(log->file, buf_reserve(buffer, READ_BYTES), READ_BYTES);
    if (bytes <= 0) {
      int error;
      (void)gzerror(log->file, &error);
      return error == Z_ERRNO ? -1 : 0;  // a corrupt .gz is read as far as possible
    }
    buffer->len += (size_t)bytes;
  }
  return 0;
}

static bool has_prefix(const char *text, const char *end, const char *prefix) {
  return end - text >= (long)strlen(prefix) && !memcmp(text, prefix, strlen(prefix));
}

// Parses RFC 3339 in UTC, without the final Z. Returns nanoseconds since 1970, or -1.
static int64_t parse_time(const char *text, const char *end) {
  static char cached_text[SECOND_LENGTH + 1];
  static int64_t seconds = -1;
  if (end - text < SECOND_LENGTH) return -1;
  if (memcmp(text, cached_text, SECOND_LENGTH) != 0) {
    struct tm time = {0};
    memcpy(cached_text, text, SECOND_LENGTH);
    seconds = strptime(cached_text, "%Y-%m-%dT%H:%M:%S", &time) ? timegm(&time) : -1;
  }
  if (seconds < 0 || seconds >= INT64_MAX / 1000000000) return -1;
  int64_t time_ns = seconds;
  const char *digit = text + SECOND_LENGTH + 1;
  for (int i = 0; i < 9; i++) time_ns = time_ns * 10 + (digit < end && isdigit((unsigned char)*digit) ? *digit++ - '0' : 0);
  return time_ns;
}

// Appends the content of a JSON string to `out`. Returns its closing quote, or NULL.
static const char *unquote(const char *from, const char *end, struct buf *out) {
  static const char SHORT_ESCAPES[256] = {
      ['"'] = '"', ['\\'] = '\\', ['/'] = '/', ['b'] = '\b', ['f'] = '\f', ['n'] = '\n', ['r'] = '\r', ['t'] = '\t'};
  char *to = buf_reserve(out, (size_t)(end - from));
  while (from < end && *from != '"') {
    if (*from != '\\') {
      *to++ = *from++;
    } else if (end - from < 6) {
      return NULL;
    } else if (has_prefix(from, end, "\\u00")) {  // the shim escapes only ASCII
      *to++ = (char)strtol((char[]){from[4], from[5], 0}, NULL, 16);
      from += 6;
    } else {
      *to++ = SHORT_ESCAPES[(unsigned char)from[1]];
      from += 2;
    }
  }
  out->len = (size_t)(to - out->p);
  return from < end ? from : NULL;
}

// Appends a line's text and a line feed to `text`. Returns its time, or -1 if the line is damaged.
static int64_t parse_line(const char *line, const char *end, struct buf *text, uint32_t *flags) {
  static const char START[] = "{\"log\":\"";
  static const char END[] = "Z\"}\n";
  if (!has_prefix(line, end, START) || !has_prefix(end - strlen(END), end, END)) return -1;
  end -= strlen(END);
  size_t start = text->len;
  const char *rest = unquote(line + strlen(START), end, text);
  if (!rest) return -1;
  *flags = has_prefix(rest, end, "\",\"stream\":\"stderr\"") ? LINE_STDERR : 0;
  const char *line_feed = memchr(text->p + start, '\n', text->len - start);
  if (line_feed && line_feed != text->p + text->len - 1) return -1;
  if (!line_feed) {
    *flags |= LINE_PARTIAL;
    buf_str(text, "\n");
  }
  return parse_time((const char *)memrchr(rest, '"', (size_t)(end - rest)) + 1, end);
}

enum read_result json_log_read(struct json_log *log, struct block *block) {
  struct block_header *header = &block->header;
  int64_t last_offset = 0;
  block->text.len = 0;
  block->entries.len = 0;
  while (block->text.len < BLOCK_TEXT_BYTES && block->entries.len < BLOCK_LINES * sizeof(struct line_entry)) {
    long length = peek_line(log);
    if (length <= 0) return length < 0 ? READ_FAILED : READ_END;
    const char *line = log->buffer.p + log->consumed;
    size_t text_length = block->text.len;
    uint32_t flags = 0;
    int64_t time_ns = parse_line(line, line + length, &block->text, &flags);
    if (time_ns < log->since_ns) {
      block->text.len = text_length;
      consume(log, (size_t)length);
      continue;
    }
    if (time_ns < log->last_ns) {
      block->text.len = text_length;
      log->last_ns = 0;
      return READ_CLOCK_SET_BACK;
    }
    if (block->entries.len == 0) {
      header->first_ns = header->last_ns = time_ns;
      header->start_offset = last_offset = log->offset;
    }
    struct line_entry entry = {time_ns - header->last_ns, (uint32_t)(log->offset - last_offset), flags};
    buf_add(&block->entries, &entry, sizeof entry);
    header->last_ns = log->last_ns = time_ns;
    last_offset = log->offset;
    consume(log, (size_t)length);
    header->end_offset = log->offset;
  }
  return READ_MORE;
}
